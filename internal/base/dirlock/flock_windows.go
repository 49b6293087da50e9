// SPDX-License-Identifier: Apache-2.0

// flock_windows.go: Windows cannot lock directories.

package dirlock

import "os"

func tryLock(*os.File, bool) bool { return true }
func unlock(*os.File)             {}
