# SPDX-License-Identifier: Apache-2.0
# The gate for every change. scheduled.yml runs all tests.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-24.04 # has Maven 3.10; ubuntu-26.04 has 3.9
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0 # the checks of new code compare it with an earlier commit
      - uses: actions/setup-go@v7
        with:
          go-version: 1.27.x
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      - run: .ci/run
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: reports
          path: build/test/*.json
