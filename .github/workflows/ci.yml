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
    container:
      image: golang:1.27-bookworm # .ci/run installs Debian packages, and the soak expects its Ceph 16
      # kafka-go's suite runs in a network namespace of its own.
      options: --security-opt seccomp=unconfined --security-opt apparmor=unconfined --cap-add SYS_ADMIN
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the released commits are built too
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: 3.10.3
      - uses: dtolnay/rust-toolchain@master
        with:
          toolchain: "1.100"
      - run: .ci/run
        timeout-minutes: 75
      - if: inputs.soak
        run: |
          export STRANDLINE_TEST_RELEASED="$HOME/.cache/strandline-released"
          export PATH="$HOME/.cache/strandline-validators/bin:$PATH:$HOME/.cache/strandline-stores/bin"
          apt-get install -y -qq buildah radosgw ceph-mon ceph-osd
          apt-get install -y -qq --no-install-recommends qemu-system-x86 qemu-utils mmdebstrap e2fsprogs xfsprogs zstd
          make soak SOAKFUZZ=20s
