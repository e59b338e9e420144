# The S3 server of the end-to-end tests and of `make demo`. Buckets are the folders in /data.
#
#   docker build --tag localhost/sequencer-s3:dev tests/support/processes/s3server
#
# `--build-context programs=FOLDER` replaces the stage `programs`; FOLDER must contain the program as `s3`.

ARG GO_IMAGE=docker.io/library/golang:1.27-bookworm

FROM ${GO_IMAGE} AS compiled
COPY . /source
RUN cd /source && CGO_ENABLED=0 go build -trimpath -mod=readonly -ldflags="-s -w" -o /programs/s3 .

FROM scratch AS programs
COPY --from=compiled /programs /

FROM scratch
COPY --from=programs /s3 /s3
ENTRYPOINT ["/s3", ":9000", "/data"]
