// SPDX-License-Identifier: Apache-2.0

// umask_windows.go: on Windows, new files inherit the access control list of their directory.

package main

func denyOthers() {}
