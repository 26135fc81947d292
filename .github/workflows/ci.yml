name: CI
on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
    inputs:
      soak:
        description: Also run make soak
        type: boolean
        default: false
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-latest
    container: golang:1.26-trixie # .ci/run installs Debian packages
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the released commits are built too
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run
        timeout-minutes: 75
      - if: inputs.soak
        run: |
          export STRANDLINE_TEST_RELEASED="$HOME/.cache/strandline-released"
          export PATH="$HOME/.cache/strandline-validators/bin:$PATH:$HOME/.cache/strandline-stores/bin"
          make soak SOAKFUZZ=20s
