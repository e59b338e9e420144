# The image of the operator.
#
#   docker build --file operator/Dockerfile --tag localhost/sequencer-operator:dev .
#
# The build context is the repository. BASE_IMAGE needs Python 3.15 or later.
# `--build-context wheels=FOLDER` replaces the stage `wheels`. FOLDER must contain the output of
# scripts/collect_wheels.sh, and the wheels that pip has downloaded from its requirements.txt.

ARG BASE_IMAGE=docker.io/library/python:3.15-slim-bookworm

FROM ${BASE_IMAGE} AS downloaded
WORKDIR /source
COPY scripts/uv.txt scripts/uv.txt
RUN python3 -m venv /uv && /uv/bin/pip install --no-cache-dir --require-hashes --requirement scripts/uv.txt
COPY . .
RUN PATH="/uv/bin:$PATH" scripts/collect_wheels.sh sequencer-operator /wheels \
    && cd /wheels \
    && pip download --no-cache-dir --only-binary=:all: --require-hashes --requirement requirements.txt \
    && pip download --no-cache-dir --no-deps pip

FROM scratch AS wheels
COPY --from=downloaded /wheels /

FROM ${BASE_IMAGE} AS installed
COPY --from=wheels / /wheels
# pip runs from its wheel, so neither the base image nor the final image contains it.
RUN python3 -m venv --without-pip /opt/sequencer-operator \
    && /opt/sequencer-operator/bin/python "$(echo /wheels/pip-*.whl)/pip" install --no-index --find-links=/wheels --no-compile \
        /wheels/sequencer_operator-*.whl \
    && /opt/sequencer-operator/bin/python -m compileall -q -j 0 /opt/sequencer-operator/lib

FROM ${BASE_IMAGE}
COPY --from=installed /opt/sequencer-operator /opt/sequencer-operator
ENV PATH=/opt/sequencer-operator/bin:$PATH PYTHONUNBUFFERED=1
USER 10001:10001
ENTRYPOINT ["sequencer-operator"]
CMD ["run"]
