name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests need Debian 12 and root, and make network namespaces and loop devices.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    env:
      HERONRY_CACHE: /cache
    steps:
      - uses: actions/checkout@v4
      # The checkout belongs to the runner's user.
      - run: git config --global safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          micromamba-binary-path: /usr/local/bin/micromamba
      - uses: actions/cache@v4
        with:
          path: |
            /cache
            /usr/local/cargo/bin/cargo-nextest
            /usr/local/cargo/registry
          key: ci-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}-${{ github.sha }}
          restore-keys: |
            ci-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}-
            ci-${{ runner.arch }}-
      - run: .ci/run
