// SPDX-License-Identifier: Apache-2.0

// Package released tests backward compatibility: the commands, configuration keys, JSON output, metrics and image paths
// of the last release must still exist, and so must the API of the Go packages that the manual documents.
package released
