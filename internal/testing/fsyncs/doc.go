// SPDX-License-Identifier: Apache-2.0

// Package fsyncs measures how many fsyncs each durable path waits for, and how many operations share one. It has only tests
// and the benchmark behind "Fsyncs per operation" in docs/reference/component-benchmarks.md.
package fsyncs
