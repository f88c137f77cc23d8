# This image contains nothing but the two programs and the root certificates.
# Build it from the root of the repository:
#
#   make release TARGETS=linux/amd64
#   docker build -f deploy/Dockerfile -t pbft dist
#
# The programs come from the release, so that their checksums match those in dist/SHA256SUMS.
FROM scratch

# BuildKit and buildah set TARGETARCH, but Docker's classic builder does not. On arm64, give that one
# --build-arg TARGETARCH=arm64.
ARG TARGETARCH
ARG RELEASE=linux_${TARGETARCH:-amd64}

LABEL org.opencontainers.image.title="pbft" \
      org.opencontainers.image.description="A replicated state machine that tolerates Byzantine faults" \
      org.opencontainers.image.source="https://github.com/pbft-go/pbft" \
      org.opencontainers.image.licenses="Apache-2.0"

COPY ${RELEASE}/pbftd ${RELEASE}/pbft /usr/bin/
COPY ${RELEASE}/LICENSE ${RELEASE}/THIRD-PARTY-LICENSES /usr/share/doc/pbft/

# Replies to https:// URLs need the root certificates, whose terms are among the licences.
COPY ${RELEASE}/ca-certificates.crt /etc/ssl/certs/

# The image has no shell, so COPY creates the data directory. A new volume inherits the directory's
# owner.
COPY --chown=65532:65532 ${RELEASE}/LICENSE /var/lib/pbft/.keep
VOLUME /var/lib/pbft
WORKDIR /var/lib/pbft
USER 65532:65532

ENV PATH=/usr/bin PBFT_CONFIG=/etc/pbft/pbft.yaml PBFT_LISTEN=0.0.0.0
# The data goes into the volume if data_dir is a path that exists only on some other machine.
ENV PBFT_DATA_DIR_FALLBACK=/var/lib/pbft/data
# podman would make the volume the home directory, which the replica takes for a safe place for its
# note of which disk holds the data.
ENV HOME=/
# The public port and the peer port that "pbftd init" chooses.
EXPOSE 30000 30100
ENTRYPOINT ["/usr/bin/pbftd"]
