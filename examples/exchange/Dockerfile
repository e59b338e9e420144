# The image of the exchange, built like that of a user: the node's image, with the code of state machines and gateway.
#
#   docker build --tag localhost/sequencer-exchange:dev examples/exchange
#
# PIP_IMAGE downloads the wheels; it needs the same Python as BASE_IMAGE. `--build-context wheels=FOLDER`
# replaces the stage `wheels`. FOLDER must contain the wheels of requirements.txt, and the wheel of pip.

ARG BASE_IMAGE=localhost/sequencer-node:dev
ARG PIP_IMAGE=docker.io/library/python:3.15-slim-bookworm

FROM ${PIP_IMAGE} AS downloaded
COPY requirements.txt /requirements.txt
RUN pip download --no-cache-dir --dest /wheels --only-binary=:all: --require-hashes --requirement /requirements.txt \
    && pip download --no-cache-dir --dest /wheels --no-deps pip

FROM scratch AS wheels
COPY --from=downloaded /wheels /

FROM ${BASE_IMAGE} AS installed
USER root
COPY --from=wheels / /wheels
COPY requirements.txt /requirements.txt
RUN python "$(echo /wheels/pip-*.whl)/pip" install --no-index --find-links=/wheels --require-hashes --no-compile \
        --target=/app/packages --requirement /requirements.txt \
    && python -m compileall -q /app/packages

FROM ${BASE_IMAGE}
COPY --from=installed /app/packages /app/packages
COPY exchange /app/exchange
ENV PYTHONPATH=/app:/app/packages
