// SPDX-License-Identifier: Apache-2.0

// owner_windows.go: new files inherit the permissions of their directory, so any user may run an offline command.

package main

func requireOwner(string) error { return nil }
