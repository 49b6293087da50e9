// SPDX-License-Identifier: Apache-2.0

// fields.go: parses Java's binary keys and values.

package convert

// fields reads big-endian fields. Reading past the end returns zeros and sets bad.
type fields struct {
	b   []byte
	bad bool
}

func (f *fields) take(n int64) (b []byte) {
	if n > int64(len(f.b)) {
		f.bad = true
		return nil
	}
	b, f.b = f.b[:n], f.b[n:]
	return b
}

func (f *fields) number(size int64) (n int64) {
	for _, b := range f.take(size) {
		n = n<<8 | int64(b)
	}
	return n
}

// separator reads the byte 1.
func (f *fields) separator() {
	if f.number(1) != 1 {
		f.bad = true
	}
}

// end returns an error unless exactly all bytes were read.
func (f *fields) end() error {
	if f.bad || len(f.b) > 0 {
		return errLayout
	}
	return nil
}
