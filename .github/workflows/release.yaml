# Publishes the release of a tag vX.Y.Z. `release/macos.sh` and `make dist` build everything.
# This file adds only what needs GitHub's identity: signatures, provenance and uploads.
# docs/releasing.md lists what must be set up first.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  macos:
    runs-on: macos-15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust
        run: |
          version=$(.github/rust-version.sh)
          rustup toolchain install "$version" --profile minimal --target x86_64-apple-darwin --no-self-update
          rustup default "$version"
      - run: release/macos.sh
      - run: target/macos/arm64/coterie demo
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: target/macos/

  build:
    needs: macos
    runs-on: ubuntu-24.04
    container:
      # Debian 12 sets the oldest glibc that the programs run on. Buildah needs to mount.
      image: rust:1.100-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/languages
      - uses: azure/setup-helm@v4
        with:
          version: v3.21.1
      - uses: azure/setup-kubectl@v4
      - uses: actions/download-artifact@v5
        with:
          name: macos
          path: target/macos
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$PWD"
          apt-get update
          apt-get install -y --no-install-recommends buildah skopeo docker-registry jq zip musl libnss-myhostname \
            gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user-static libarchive-tools
          rustup component add llvm-tools
          rustup target add aarch64-unknown-linux-gnu aarch64-unknown-linux-musl x86_64-unknown-linux-musl
      - name: Build the release, and install it
        shell: bash
        env:
          COTERIE_MACOS: target/macos
          COTERIE_PUBLISH_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
        run: |
          export COTERIE_PUBLISH_REGISTRY="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
          make test-install VERSION="${GITHUB_REF_NAME#v}" ARCHES='amd64 arm64' IMAGE_BASE=distroless
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist/

  publish:
    needs: build
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: target/dist
      - name: Take the notes from the changelog, before anything is published
        run: release/notes.sh "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME" >"$RUNNER_TEMP/notes.md"
      - uses: sigstore/cosign-installer@v4.1.2
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Push the image and the chart
        id: pushed
        run: release/push.sh "ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >>"$GITHUB_OUTPUT"
      - name: Record the provenance of the files
        uses: actions/attest-build-provenance@v3
        with:
          subject-path: target/dist/*
      - name: Record the provenance of the image
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ steps.pushed.outputs.image }}
          subject-digest: ${{ steps.pushed.outputs.image_digest }}
          push-to-registry: true
      - name: Sign
        env:
          IMAGE: ${{ steps.pushed.outputs.image }}@${{ steps.pushed.outputs.image_digest }}
          CHART: ${{ steps.pushed.outputs.chart }}@${{ steps.pushed.outputs.chart_digest }}
        run: |
          cosign sign --yes "$IMAGE" "$CHART"
          cosign sign-blob --yes --bundle target/dist/SHA256SUMS.sigstore.json target/dist/SHA256SUMS
      - name: Publish the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file "$RUNNER_TEMP/notes.md" target/dist/*

  # GitHub refuses this tag if the workflows on main have changed since its commit. That must not stop the other jobs.
  go:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - run: git push origin "HEAD:refs/tags/client/go/$GITHUB_REF_NAME"

  pypi:
    needs: publish
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: all
      - run: mkdir dist && cp all/*.whl all/coterie{,_patroni}-"${GITHUB_REF_NAME#v}.tar.gz" dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  crates:
    needs: publish
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: rust-lang/crates-io-auth-action@v1
        id: crates
      - run: release/publish-crates.sh
        env:
          CARGO_REGISTRY_TOKEN: ${{ steps.crates.outputs.token }}
