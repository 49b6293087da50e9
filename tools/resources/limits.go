// SPDX-License-Identifier: Apache-2.0

// limits.go: the size limits of a file. The YAML parser holds a whole file in memory, so they depend on the memory limit.

package resources

const (
	// maxValues limits the values of a file after its YAML aliases are expanded.
	maxValues = 2_000_000

	// The other limits grow with each limitStepBytes of memory, up to maxLimitSteps.
	limitStepBytes = 256 << 20
	maxLimitSteps  = 4
)

type limits struct {
	fileMiB int64
	// separators limits the parser's memory before it runs. Each separator can add two nodes of about 200 bytes.
	separators int
	// decoded limits the decoder's memory and time. It counts keys and values, and a shared list only once.
	decoded int
	remedy  string
}

// limitsFor returns the limits of a process with that much memory; 0 means that it has no limit.
func limitsFor(memoryBytes int64) limits {
	steps, remedy := maxLimitSteps, "split it"
	if memoryBytes > 0 && memoryBytes < maxLimitSteps*limitStepBytes {
		steps, remedy = max(int(memoryBytes/limitStepBytes), 1), "split it, or raise the memory limit to 1 GiB"
	}
	return limits{fileMiB: int64(4 * steps), separators: 250_000 * steps, decoded: 750_000 * steps, remedy: remedy}
}
