// SPDX-License-Identifier: Apache-2.0

// range.go: the valid values of numeric attributes, for tools that explain them.

package attribute

// Range returns the inclusive range of an attribute that is a number.
func (s Schema) Range(key string) (lowest, highest int64, isNumber bool) {
	return s[key].min, s[key].max, s[key].number
}
