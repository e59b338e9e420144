# The image of a node: the `sequencer` command and the Python package, so a service's image starts from it too.
#
#   docker build --file node/Dockerfile --tag localhost/sequencer-node:dev .
#
# The context is the repository. BASE_IMAGE needs Python 3.15 or later, and glibc no older than that of RUST_IMAGE.
# `--build-context wheels=FOLDER` takes the place of the stage of that name, so that nothing is compiled here:
# FOLDER is what scripts/collect_wheels.sh has made, with what pip has downloaded from its requirements.txt.

ARG BASE_IMAGE=docker.io/library/python:3.15-slim-bookworm
ARG RUST_IMAGE=docker.io/library/rust:1.100.1-bookworm

FROM ${RUST_IMAGE} AS compiled
RUN apt-get update && apt-get install --yes --no-install-recommends python3 python3-venv \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY scripts/uv.txt scripts/uv.txt
RUN python3 -m venv /uv && /uv/bin/pip install --no-cache-dir --require-hashes --requirement scripts/uv.txt
COPY . .
# The Python of this stage is too old for the wheel, so uv downloads that of .python-version.
RUN PATH="/uv/bin:$PATH" UV_PYTHON_DOWNLOADS=automatic scripts/collect_wheels.sh sequencer-node /wheels

# By the base's own Python, since some of the wheels are for one version of it.
FROM ${BASE_IMAGE} AS downloaded
COPY --from=compiled /wheels /wheels
RUN cd /wheels \
    && pip download --no-cache-dir --only-binary=:all: --require-hashes --requirement requirements.txt \
    && pip download --no-cache-dir --no-deps pip

FROM scratch AS wheels
COPY --from=downloaded /wheels /

FROM ${BASE_IMAGE} AS installed
COPY --from=wheels / /wheels
# pip runs from its own wheel, so the base needs none. It stays, for the dependencies of a service.
RUN python3 -m venv --without-pip /opt/sequencer \
    && /opt/sequencer/bin/python "$(echo /wheels/pip-*.whl)/pip" install --no-index --find-links=/wheels --no-compile \
        /wheels/sequencer_node-*.whl /wheels/pip-*.whl \
    && /opt/sequencer/bin/python -m compileall -q -j 0 /opt/sequencer/lib
# Up to 0.3.0 the distribution was `sequencer`, which on the public index is another project. A copy of the metadata
# under that name satisfies old requirements, and the constraints keep pip from fetching either name.
RUN cd /opt/sequencer/lib/python*/site-packages && ours=$(echo sequencer_node-*.dist-info) \
    && mkdir "sequencer-${ours#*-}" \
    && sed 's/^Name: .*/Name: sequencer/' "$ours/METADATA" > "sequencer-${ours#*-}/METADATA" \
    && /opt/sequencer/bin/pip list --format=freeze | grep -E '^sequencer([-_]node)?==' > /opt/sequencer/constraints.txt

FROM ${BASE_IMAGE}
COPY --from=installed /opt/sequencer /opt/sequencer
# A volume of its own kind takes this owner when it is empty; a folder of the machine must be given to it.
RUN mkdir -p /var/lib/sequencer /app && chown 10001:0 /var/lib/sequencer && chmod g+w /var/lib/sequencer
ENV PATH=/opt/sequencer/bin:$PATH PYTHONUNBUFFERED=1 PIP_CONSTRAINT=/opt/sequencer/constraints.txt
USER 10001:10001
# Commands import modules from the working directory, so `COPY . .` adds a service. No volume may hide it.
WORKDIR /app
ENTRYPOINT ["sequencer"]
