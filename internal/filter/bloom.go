// SPDX-License-Identifier: Apache-2.0

// bloom.go: the Bloom filter that maps a subscription to bits of a message's filter bitmap. Bitmaps are stored in the
// consume queue extension when enableCalcFilterBitMap and enableConsumeQueueExt are on. Java: BloomFilter,
// BloomFilterData, BitsArray.

package filter

import (
	"fmt"
	"math"
	"slices"

	"github.com/twmb/murmur3"
)

// Bloom holds the parameters of a Bloom filter.
type Bloom struct {
	Bits   int32 // size of the bitmap, a multiple of 8
	Hashes int32 // number of bits set per subscription
}

// NewBloom sizes a Bloom filter for a number of subscriptions and a false positive rate in percent.
func NewBloom(errorPercent, subscriptions int32) (Bloom, error) {
	switch {
	case errorPercent < 1 || errorPercent >= 100:
		return Bloom{}, fmt.Errorf("maxErrorRateOfBloomFilter=%d is not between 1 and 99", errorPercent)
	case subscriptions < 1 || subscriptions > maxSubscriptions:
		return Bloom{}, fmt.Errorf("expectConsumerNumUseFilter=%d is not between 1 and %d", subscriptions, maxSubscriptions)
	}
	// The floating-point operations are the same as Java's, so that rounding up gives the same sizes.
	rate := float64(errorPercent) / 100
	bits := math.Ceil(float64(subscriptions) * (math.Log(1/rate) / math.Log(2)) * (math.Log(math.E) / math.Log(2)))
	return Bloom{Bits: 8 * int32(math.Ceil(bits/8)), Hashes: int32(math.Ceil(math.Log(rate) / math.Log(0.5)))}, nil
}

// maxSubscriptions keeps the bitmap small enough for a consume queue extension entry, even at the lowest error rate.
const maxSubscriptions = 27_000

// Positions returns the bit positions for a consumer group's subscription to a topic.
func (b Bloom) Positions(group, topic string) []int32 {
	sum, _ := murmur3.StringSum128(group + "#" + topic)
	first, second := int32(sum), int32(sum>>32)
	positions := make([]int32, b.Hashes)
	for i := range positions {
		combined := first + (int32(i)+1)*second
		if combined < 0 {
			combined = ^combined
		}
		positions[i] = combined % b.Bits
	}
	return positions
}

// SetBits sets the bits at positions in a bitmap.
func SetBits(bitmap []byte, positions []int32) {
	for _, p := range positions {
		bitmap[p/8] |= 1 << (p % 8)
	}
}

// HasBits reports whether all bits at positions are set in a bitmap.
func HasBits(bitmap []byte, positions []int32) bool {
	for _, p := range positions {
		if int(p/8) >= len(bitmap) || bitmap[p/8]&(1<<(p%8)) == 0 {
			return false
		}
	}
	return true
}

// BitsText formats a bitmap as mqadmin does: last byte first, highest bit first, eight bytes per line.
func BitsText(bitmap []byte) string {
	text := make([]byte, 0, len(bitmap)*8+len(bitmap)/8+1)
	for i, b := range slices.Backward(bitmap) {
		for bit := 7; bit >= 0; bit-- {
			text = append(text, '0'+b>>bit&1)
		}
		if i%8 == 0 {
			text = append(text, '\n')
		}
	}
	return string(text)
}
