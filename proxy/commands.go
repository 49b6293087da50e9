// SPDX-License-Identifier: Apache-2.0

// commands.go: forwards Broker-to-client requests as Telemetry commands. Java: GrpcClientChannel, ProxyChannel.
// Deviation: a request that gRPC clients cannot serve gets an empty response at once; with Java it times out.

package proxy

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/remoting"
)

// runningInfo is Java's ConsumerRunningInfo. gRPC clients report only their thread stacks.
type runningInfo struct {
	Jstack          string            `json:"jstack,omitempty"`
	MqTable         map[string]string `json:"mqTable"`
	Properties      map[string]string `json:"properties"`
	StatusTable     map[string]string `json:"statusTable"`
	SubscriptionSet []string          `json:"subscriptionSet"`
}

// directResult is the response body of CONSUME_MESSAGE_DIRECTLY.
type directResult struct {
	AutoCommit    bool   `json:"autoCommit"`
	ConsumeResult string `json:"consumeResult"`
	Order         bool   `json:"order"`
	Remark        string `json:"remark"`
	SpentTimeMs   int64  `json:"spentTimeMills"`
}

const commandTimeout = 5 * time.Second

type pendingCommands struct {
	mu      sync.Mutex
	last    int64
	byNonce map[string]chan *v2.TelemetryCommand // channels that wait for the client's response, by command nonce
}

// begin registers a command that awaits the client's response. The caller must call end with the returned nonce.
func (p *pendingCommands) begin() (nonce string, resp <-chan *v2.TelemetryCommand) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byNonce == nil {
		p.byNonce = map[string]chan *v2.TelemetryCommand{}
	}
	nonce = strconv.FormatInt(p.last, 10)
	p.last++
	ch := make(chan *v2.TelemetryCommand, 1)
	p.byNonce[nonce] = ch
	return nonce, ch
}

func (p *pendingCommands) resolve(nonce string, cmd *v2.TelemetryCommand) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ch := p.byNonce[nonce]; ch != nil {
		ch <- cmd
		delete(p.byNonce, nonce)
	}
}

func (p *pendingCommands) end(nonce string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byNonce, nonce)
}

// sendCommand queues a command on the client's newest Telemetry stream.
func (c *client) sendCommand(cmd *v2.TelemetryCommand) error {
	out := c.newestOutbox()
	if out == nil {
		return remoting.ErrClosed
	}
	if err := c.recheckStream(out); err != nil {
		return err
	}
	cmd.Status = statusOK()
	return out.put(cmd)
}

// Oneway forwards the one-way requests that gRPC clients need, and drops the others.
func (c *client) Oneway(req *protocol.Command) error {
	switch req.Code {
	case protocol.CheckTransactionState:
		return c.checkTransaction(req)
	case protocol.NotifyUnsubscribeLite:
		return c.notifyUnsubscribe(req)
	}
	return nil
}

func (c *client) checkTransaction(req *protocol.Command) error {
	h, err := decodeHeader[protocol.CheckTransactionStateHeader](req)
	if err != nil {
		return err
	}
	half, err := c.decodeMessage(req.Body)
	if err != nil {
		return err
	}
	// Check the permission here: the Broker sees a whitelisted client with the Proxy's own permissions.
	if guard := c.server.guard(); guard != nil && !guard.MayDecide(c.user, c.RemoteAddr(), half.GetTopic().GetName()) {
		return protocol.Errorf(protocol.NoPermission, "the client has no permission to end this transaction")
	}
	if c.server.isForeign(c.server.shutdown, c.currentScope(), half.GetTopic().GetName()) { // it registered before the topic had an owner
		return protocol.Errorf(protocol.NoPermission, "the transaction belongs to another namespace")
	}
	id := transactionID{broker: h.BrokerName, id: h.TransactionID, queueOffset: h.TranStateTableOffset, logOffset: h.CommitLogOffset}
	err = c.sendCommand(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_RecoverOrphanedTransactionCommand{
		RecoverOrphanedTransactionCommand: &v2.RecoverOrphanedTransactionCommand{Message: half, TransactionId: id.String()},
	}})
	if errors.Is(err, errOutboxClosed) { // not an internal error: the Broker tries another producer
		return protocol.Errorf(protocol.SystemError, "the producer has no Telemetry stream")
	}
	return err
}

// Call forwards an admin tool's request to the client and returns the response.
func (c *client) Call(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
	switch req.Code {
	case protocol.GetConsumerRunningInfo:
		return c.runningInfo(ctx, req)
	case protocol.ConsumeMessageDirectly:
		return c.consumeDirectly(ctx, req)
	}
	return &protocol.Command{Code: protocol.RequestCodeNotSupported, Remark: "gRPC clients do not support this request"}, nil
}

func (c *client) roundTrip(ctx context.Context, command func(nonce string) *v2.TelemetryCommand) (*v2.TelemetryCommand, error) {
	nonce, resp := c.pending.begin()
	defer c.pending.end(nonce)
	if err := c.sendCommand(command(nonce)); err != nil {
		return nil, err
	}
	ctx, cancel := clockwork.WithTimeout(ctx, c.server.Clock, commandTimeout)
	defer cancel()
	select {
	case cmd := <-resp:
		return cmd, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *client) runningInfo(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
	h, err := decodeHeader[protocol.ConsumerRunningInfoHeader](req)
	if err != nil {
		return nil, err
	}
	info := runningInfo{}
	if h.JstackEnable {
		cmd, err := c.roundTrip(ctx, func(nonce string) *v2.TelemetryCommand {
			return &v2.TelemetryCommand{Command: &v2.TelemetryCommand_PrintThreadStackTraceCommand{
				PrintThreadStackTraceCommand: &v2.PrintThreadStackTraceCommand{Nonce: nonce}}}
		})
		if err != nil {
			return nil, err
		}
		info.Jstack = cmd.GetThreadStackTrace().GetThreadStackTrace()
	}
	body, err := fastjson.Marshal(&info)
	return &protocol.Command{Body: body}, err
}

// consumeDirectly makes a push consumer process a message that an admin tool has chosen.
func (c *client) consumeDirectly(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
	m, err := c.decodeMessage(req.Body)
	if err != nil {
		return nil, err
	}
	began := c.server.Clock.Now()
	cmd, err := c.roundTrip(ctx, func(nonce string) *v2.TelemetryCommand {
		return &v2.TelemetryCommand{Command: &v2.TelemetryCommand_VerifyMessageCommand{
			VerifyMessageCommand: &v2.VerifyMessageCommand{Nonce: nonce, Message: m}}}
	})
	if err != nil {
		return nil, err
	}
	outcome := directResult{AutoCommit: true, SpentTimeMs: c.server.Clock.Since(began).Milliseconds(), Remark: "from gRPC client"}
	switch cmd.GetStatus().GetCode() {
	case v2.Code_OK:
		outcome.ConsumeResult = "CR_SUCCESS"
	case v2.Code_FAILED_TO_CONSUME_MESSAGE:
		outcome.ConsumeResult = "CR_LATER"
	case v2.Code_MESSAGE_CORRUPTED:
		outcome.ConsumeResult = "CR_RETURN_NULL"
	default:
		return &protocol.Command{Code: protocol.SystemError, Remark: cmd.GetStatus().GetMessage()}, nil
	}
	body, err := fastjson.Marshal(&outcome)
	return &protocol.Command{Body: body}, err
}
