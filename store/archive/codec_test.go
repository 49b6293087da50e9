// SPDX-License-Identifier: Apache-2.0

package archive_test

import _ "rocketd/store/archive/zstd" // the stored objects of these tests are compressed
