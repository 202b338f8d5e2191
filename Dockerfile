# The static binary that `make build` made, and nothing else. `make docker` does both.
# The binary has root certificates built in; SSL_CERT_FILE replaces them.
FROM scratch
COPY --chown=65532:65532 docker/empty /data
COPY --chown=65532:65532 docker/empty /secret
COPY bin/bucketdb /bucketdb
USER 65532:65532
VOLUME ["/data"]
# Defaults: flags, BUCKETDB_API and its like, and a --config file all override them.
ENV BUCKETDB_DEFAULT_API=:9080 \
    BUCKETDB_DEFAULT_HTTP=:8080 \
    BUCKETDB_DEFAULT_METADATA=/data/metadata \
    BUCKETDB_DEFAULT_STORAGE=/data/chunks
EXPOSE 9080 8080
# The probe sees the environment, not the command line: give another port as BUCKETDB_API.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s CMD ["/bucketdb", "health", "--local"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/bucketdb"]
