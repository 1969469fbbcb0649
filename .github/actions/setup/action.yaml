name: setup
description: Installs the Rust of Cargo.toml, Go, Java and Node.js, and restores the compiled dependencies.

inputs:
  cache:
    description: The name of the cache. Jobs that build different things need different names.
    default: ""

runs:
  using: composite
  steps:
    - name: Install Rust
      shell: bash
      run: |
        version=$(.github/rust-version.sh)
        rustup toolchain install "$version" --profile minimal --component clippy,rustfmt --no-self-update
        rustup default "$version"
        # With debug information, the builds would fill the runner's disk.
        echo CARGO_PROFILE_DEV_DEBUG=false >>"$GITHUB_ENV"
        echo CARGO_PROFILE_RELEASE_DEBUG=false >>"$GITHUB_ENV"
    - uses: actions/setup-go@v6
      with:
        go-version: stable
        cache: false
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 17
    - uses: actions/setup-node@v5
      with:
        node-version: 20
    - uses: Swatinem/rust-cache@v2
      with:
        key: ${{ inputs.cache }}
        save-if: ${{ github.ref == 'refs/heads/main' }}
        workspaces: |
          .
          tests/sim
