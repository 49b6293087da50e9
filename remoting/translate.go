// SPDX-License-Identifier: Apache-2.0

// translate.go: lets handlers see a request in another form than its sender's, such as with the stored names of a namespace.
// Signatures cover the sender's form, and relays pass it on, so it stays in place until the interceptor Translate.

package remoting

import (
	"context"

	"rocketd/protocol"
)

// Translation is the form of a request that its handler sees.
type Translation struct {
	Fields []protocol.Field
	Body   []byte
	Peer   Peer // replaces the sender, to translate the server's requests to it
	// Response converts a response to the sender's form. It must not modify the body in place, or block. It may be nil.
	Response func(resp *protocol.Command) error
}

// WithTranslator sets f, which returns the translation of a request, or nil if it needs none. f must not block or modify the
// request. Call.Needs always refers to the translation; all else does so from the interceptor Translate on.
func WithTranslator(f func(c *Call) (*Translation, error)) MuxOption {
	return func(m *Mux) { m.translator = f }
}

// translationState is the progress of a call's translation.
type translationState uint8

const (
	untranslated translationState = iota
	prepared                      // the translator has run, and Call.translation is its result
	applied                       // Call.req and Call.translation have exchanged their fields and bodies
)

// Translate is the interceptor after which Call.Request and Call.Peer return the translation.
func Translate(_ context.Context, c *Call) error {
	if c.translating == untranslated && c.mux.translator != nil {
		t, err := c.mux.translator(c)
		if err != nil {
			return err
		}
		c.translation, c.translating = t, prepared
	}
	if c.translating == prepared && c.translation != nil {
		c.exchangeForms(applied)
	}
	return nil
}

// Translated reports whether Request returns a translation.
func (c *Call) Translated() bool { return c.translating == applied }

func (c *Call) exchangeForms(next translationState) {
	t := c.translation
	c.req.Fields, c.req.Body, t.Fields, t.Body = t.Fields, t.Body, c.req.Fields, c.req.Body
	c.translating = next
}

// revertTranslation restores the sender's form.
func (c *Call) revertTranslation() {
	if c.Translated() {
		c.exchangeForms(prepared)
	}
}

// endInterception drops the form of the request that is no longer needed. With again, the interceptors run once more.
func (c *Call) endInterception(again bool) {
	switch {
	case again:
		c.revertTranslation()
		c.translation, c.translating = nil, untranslated // its body may be in the read buffer
	case c.translation != nil:
		c.translation.Fields, c.translation.Body = nil, nil
	}
}

// translateResponse converts a successful call's response. An attachment is copied, and stays an attachment so that later
// requests of this code do not reserve memory for it.
func (c *Call) translateResponse(parked bool) (err error) {
	convert := c.translation.Response
	switch {
	case convert == nil || c.req.IsOneway():
		return nil
	case c.attachment == nil:
		return convert(&c.resp)
	case parked && c.Backlogged():
		return &protocol.Error{Code: protocol.SystemBusy, Remark: Overload}
	}
	if c.resp.Body, err = appendBody(append(make([]byte, 0, c.bodyBytes()), c.resp.Body...), c.attachment); err != nil {
		return err
	}
	err = convert(&c.resp)
	c.Attach(heapBody{c.resp.Body})
	c.resp.Body = nil
	return err
}

// heapBody is an Attachment that needs no release.
type heapBody [][]byte

func (b heapBody) Buffers() [][]byte { return b }
func (heapBody) Release()            {}
