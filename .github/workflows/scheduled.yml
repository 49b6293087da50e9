# SPDX-License-Identifier: Apache-2.0
# Every night: all tests, and the last release's tests against today's binaries.
name: scheduled

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04 # has Maven 3.10; ubuntu-26.04 has 3.9
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: everything, script: bin/test}
          - {name: released, script: .ci/released}
    env:
      SCRIPT: ${{ matrix.script }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0 # .ci/released needs the last release
      - uses: actions/setup-go@v7
        with:
          go-version: 1.27.x
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: mamba-org/setup-micromamba@v3
      - name: Install the system packages
        run: sudo --preserve-env env "PATH=$PATH" sh .ci/install
      - name: Test as root
        run: sudo --preserve-env env "PATH=$PATH" sh "$SCRIPT"
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: reports-${{ matrix.name }}
          path: build/*/*.json
