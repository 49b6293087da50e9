// SPDX-License-Identifier: Apache-2.0

// body.go: the body of a pop response. Messages from several queues are sent straight from the commit log, without
// copying. Only messages from retry topics are re-encoded, to carry the name of the original topic.

package pop

import "rocketd/store"

// responseBody holds the messages of a pop response. It implements remoting.Attachment.
type responseBody struct {
	parts []bodyPart
	bytes int
	first [1]bodyPart // inline storage for parts, which saves an allocation if there is only one
}

// bodyPart holds the messages of one queue: either a batch or re-encoded records.
type bodyPart struct {
	batch  *store.Batch
	copies []byte
}

// add appends a batch of stored messages to the response, which releases the batch later.
func (p *responseBody) add(batch *store.Batch) {
	p.append(bodyPart{batch: batch}, batch.Bytes)
}

func (p *responseBody) addCopies(records []byte) {
	p.append(bodyPart{copies: records}, len(records))
}

func (p *responseBody) append(part bodyPart, bytes int) {
	if p.parts == nil {
		p.parts = p.first[:0]
	}
	p.parts = append(p.parts, part)
	p.bytes += bytes
}

// Buffers returns the body as slices for a vectored write.
func (p *responseBody) Buffers() [][]byte {
	if len(p.parts) == 1 && p.parts[0].batch != nil {
		return p.parts[0].batch.Buffers()
	}
	var all [][]byte
	for _, part := range p.parts {
		if part.batch != nil {
			all = append(all, part.batch.Buffers()...)
		} else {
			all = append(all, part.copies)
		}
	}
	return all
}

// HeapBytes returns the size of the re-encoded records, which remoting charges to its memory budget until they are written.
func (p *responseBody) HeapBytes() (bytes int) {
	for _, part := range p.parts {
		bytes += len(part.copies)
	}
	return bytes
}

// AppendTo appends the body to b. If a disk read fails, it returns b unchanged and the error.
func (p *responseBody) AppendTo(b []byte) ([]byte, error) {
	all := b
	for _, part := range p.parts {
		all = append(all, part.copies...)
		if part.batch == nil {
			continue
		}
		var err error
		if all, err = part.batch.AppendTo(all); err != nil {
			return b, err
		}
	}
	return all, nil
}

// Release frees the body's references to the commit log.
func (p *responseBody) Release() {
	for _, part := range p.parts {
		if part.batch != nil {
			part.batch.Release()
		}
	}
	p.parts = nil
}
