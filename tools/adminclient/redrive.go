// SPDX-License-Identifier: Apache-2.0

// redrive.go: previews, redrives and discards a consumer group's dead letters on all its Brokers. Codes: 9485, 9486, 9487.

package adminclient

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"time"

	"rocketd/internal/base/run"
	"rocketd/internal/model/deadletter"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// QueryDeadLetters sends one GET_DEAD_LETTERS, which a slave serves too. The zero Request gets the counts by state. Apache
// RocketMQ and rocketd 0.3.0 respond with RequestCodeNotSupported.
func (a *Admin) QueryDeadLetters(at Holder, group string, r deadletter.Request) (*deadletter.Response, error) {
	return a.callDeadLetters(protocol.GetDeadLetters, at, group, r)
}

// DeadLetterState returns the state of a group's dead letter, or "" if its queue no longer has it. The key index still finds the
// records of a deleted queue, whose offsets may belong to other messages by now.
func (a *Admin) DeadLetterState(group string, m *Message) (deadletter.State, error) {
	selection := deadletter.Selection{States: deadletter.States, Offsets: []int64{m.QueueOffset}}
	resp, err := a.QueryDeadLetters(m.Holder, group, deadletter.Request{Selection: selection, Limit: 1, List: true})
	switch {
	case err != nil:
		return "", err
	case resp.Unreadable > 0:
		return "", fmt.Errorf("the dead letter at offset %d is damaged", m.QueueOffset)
	case len(resp.Letters) == 0 || resp.Letters[0].PhyOffset != m.PhyOffset:
		return "", nil
	}
	return resp.Letters[0].State, nil
}

func (a *Admin) callDeadLetters(code int32, at Holder, group string, r deadletter.Request) (_ *deadletter.Response, err error) {
	req := Request(code, protocol.DeadLettersHeader{Group: group, BrokerName: at.Name})
	if req.Body, err = json.Marshal(r); err != nil {
		return nil, err
	}
	resp, err := a.CallBroker(at.Addr, req)
	if err != nil {
		return nil, err
	}
	result := new(deadletter.Response)
	if err := json.Unmarshal(resp.Body, result); err != nil {
		return nil, fmt.Errorf("decode the response of %s: %w", at.Addr, err)
	}
	return result, nil
}

// DeadLetterJob selects dead letters of one consumer group.
type DeadLetterJob struct {
	Group     string
	Selection deadletter.Selection // without Offsets and Before, which differ between Brokers
	Consumer  deadletter.Consumer
	// Scopes limits the job to some Brokers. If it is nil, the job covers all in the route of the dead-letter topic.
	Scopes []DeadLetterScope

	List     int                     // how many dead letters of each Broker the result lists
	Rate     int                     // dead letters per second on all Brokers together; 0 is unlimited
	Patience time.Duration           // how long a Broker may keep failing, as in a failover. With 0 it gets one attempt
	Progress func(*DeadLetterResult) // is called after each request; may be nil
}

// DeadLetterScope is the part of a job on one Broker.
type DeadLetterScope struct {
	BrokerName string
	Offsets    []int64 // see deadletter.Selection
	Before     int64
	Previewed  []deadletter.TopicCount // see deadletter.Request
}

// DeadLetterResult is what a job has found or changed so far.
type DeadLetterResult struct{ Parts []*DeadLetterPart }

// DeadLetterPart is the result on one Broker.
type DeadLetterPart struct {
	DeadLetterScope
	Queue      deadletter.Queue
	Count      int64 // selected by a preview, or changed
	Topics     []deadletter.TopicCount
	Letters    []deadletter.Letter
	Unreadable int64
	Done       bool
	Err        error // of the last request

	addr         string
	next         int64
	failingSince time.Time
	backoff      run.Backoff
	retryAt      time.Time
	gaveUp       bool
}

// Scopes returns the Scopes with which a job changes no dead letter that this preview has not covered.
func (r *DeadLetterResult) Scopes() []DeadLetterScope {
	scopes := []DeadLetterScope{}
	for _, p := range r.Parts {
		if p.Done {
			scope := p.DeadLetterScope
			scope.Previewed = p.Topics
			scopes = append(scopes, scope)
		}
	}
	return scopes
}

// Count returns the sum of the parts' counts.
func (r *DeadLetterResult) Count() (n int64) {
	for _, p := range r.Parts {
		n += p.Count
	}
	return n
}

// Err returns the errors of the Brokers on which the job is incomplete.
func (r *DeadLetterResult) Err() (err error) {
	for _, p := range r.Parts {
		if p.Err != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", p.BrokerName, p.Err))
		}
	}
	return err
}

// PreviewDeadLetters counts the selected dead letters by topic, and says where a redrive would store them. Like
// RedriveDeadLetters and DiscardDeadLetters it always returns a result, and an error if that is incomplete.
func (a *Admin) PreviewDeadLetters(job DeadLetterJob) (*DeadLetterResult, error) {
	job.Rate = 0
	return a.runDeadLetterJob(protocol.GetDeadLetters, &job)
}

// RedriveDeadLetters delivers the selected dead letters to their group again. Those of a topic with a Problem stay as they are.
func (a *Admin) RedriveDeadLetters(job DeadLetterJob) (*DeadLetterResult, error) {
	return a.runDeadLetterJob(protocol.RedriveDeadLetters, &job)
}

// DiscardDeadLetters marks the selected dead letters that are new as discarded.
func (a *Admin) DiscardDeadLetters(job DeadLetterJob) (*DeadLetterResult, error) {
	return a.runDeadLetterJob(protocol.DiscardDeadLetters, &job)
}

// runDeadLetterJob lets the Brokers take turns, so that one that is down delays no other.
func (a *Admin) runDeadLetterJob(code int32, job *DeadLetterJob) (*DeadLetterResult, error) {
	result := new(DeadLetterResult)
	if err := (&deadletter.Request{Selection: job.Selection, Consumer: job.Consumer}).Validate(); err != nil {
		return result, err
	}
	scopes, err := a.deadLetterScopes(job)
	if err != nil {
		return result, err
	}
	for _, scope := range scopes {
		result.Parts = append(result.Parts, &DeadLetterPart{DeadLetterScope: scope, backoff: run.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}})
	}
	var paced time.Time // the rate allows the next request from then on
	for {
		open := slices.DeleteFunc(slices.Clone(result.Parts), func(p *DeadLetterPart) bool { return p.Done || p.gaveUp })
		if len(open) == 0 {
			return result, result.Err()
		}
		p := slices.MinFunc(open, func(x, y *DeadLetterPart) int { return x.retryAt.Compare(y.retryAt) })
		if wait := max(a.Clock.Until(paced), a.Clock.Until(p.retryAt)); wait > 0 {
			run.Sleep(a.Ctx, a.Clock, wait)
		}
		if err := a.Ctx.Err(); err != nil {
			return result, err
		}
		start, before := a.Clock.Now(), p.Count
		p.settle(a.advance(code, job, p), a.Clock.Now(), job.Patience)
		if job.Rate > 0 {
			paced = start.Add(time.Duration(p.Count-before) * time.Second / time.Duration(job.Rate))
		}
		if job.Progress != nil {
			job.Progress(result)
		}
	}
}

func (a *Admin) deadLetterScopes(job *DeadLetterJob) (scopes []DeadLetterScope, err error) {
	if job.Scopes != nil {
		return job.Scopes, nil
	}
	route, err := a.Route(message.DLQTopic(job.Group))
	if err != nil {
		return nil, err
	}
	for _, b := range route.BrokerDatas {
		scopes = append(scopes, DeadLetterScope{BrokerName: b.BrokerName})
	}
	slices.SortFunc(scopes, func(x, y DeadLetterScope) int { return cmp.Compare(x.BrokerName, y.BrokerName) })
	return scopes, nil
}

var errNoMaster = errors.New("the replica group has no master")

// advance sends the next request of a part.
func (a *Admin) advance(code int32, job *DeadLetterJob, p *DeadLetterPart) error {
	if p.addr == "" {
		route, err := a.Route(message.DLQTopic(job.Group))
		if err != nil {
			return err
		}
		for _, b := range route.BrokerDatas {
			if b.BrokerName == p.BrokerName {
				p.addr = b.BrokerAddrs[MasterID]
			}
		}
		if p.addr == "" {
			return errNoMaster
		}
	}
	at := Holder{Name: p.BrokerName, Addr: p.addr}
	r := deadletter.Request{Selection: job.Selection, From: p.next, Consumer: job.Consumer, List: len(p.Letters) < job.List}
	r.Selection.Offsets, r.Selection.Before = p.Offsets, p.Before
	if p.Queue == (deadletter.Queue{}) { // fix the bound first, so that no repeated change selects a message that has failed again
		resp, err := a.QueryDeadLetters(at, job.Group, r)
		if err != nil {
			return err
		}
		p.Queue, p.Before, r.Selection.Before = resp.Queue, resp.Before, resp.Before
	}
	// A failed request may have stored its copies, and no state would keep the next attempts from storing more. So wait until the
	// Broker confirms a request that changes nothing.
	if p.Err != nil && code == protocol.RedriveDeadLetters && slices.Contains(r.Selection.States, deadletter.Redriven) {
		if _, err := a.callDeadLetters(code, at, job.Group, r); err != nil {
			return err
		}
	}
	if r.Previewed = p.Previewed; r.Previewed == nil {
		r.Previewed = p.Topics
	}
	r.Previewed = r.Previewed[:min(len(r.Previewed), deadletter.MaxLimit)]
	if r.Limit = deadletter.MaxLimit; job.Rate > 0 {
		r.Limit = min(max(job.Rate/requestsPerSecond, 1), deadletter.MaxLimit)
	}
	resp, err := a.callDeadLetters(code, at, job.Group, r)
	if err == nil {
		p.add(code, resp)
		p.Letters = append(p.Letters, resp.Letters[:min(len(resp.Letters), max(job.List-len(p.Letters), 0))]...)
	}
	return err
}

// requestsPerSecond spreads the dead letters of a job with a rate.
const requestsPerSecond = 4

func (p *DeadLetterPart) add(code int32, resp *deadletter.Response) {
	var count int64
	for _, t := range resp.Topics {
		if t.Problem == "" || code == protocol.GetDeadLetters {
			count += t.Count
		}
		i, found := slices.BinarySearchFunc(p.Topics, t, func(x, y deadletter.TopicCount) int {
			return cmp.Or(cmp.Compare(x.Topic, y.Topic), cmp.Compare(x.Problem, y.Problem), cmp.Compare(x.RetryTopic, y.RetryTopic))
		})
		if found {
			p.Topics[i].Count += t.Count
		} else {
			p.Topics = slices.Insert(p.Topics, i, t)
		}
	}
	// A request that has failed may still have taken effect, which only the queue's counts show.
	if was, now := p.Queue.Counts, resp.Queue.Counts; p.Err != nil && code == protocol.RedriveDeadLetters {
		count = max(count, now.Redriven-was.Redriven)
	} else if p.Err != nil && code == protocol.DiscardDeadLetters {
		count = max(count, now.Discarded-was.Discarded)
	}
	p.Count, p.Unreadable = p.Count+count, p.Unreadable+resp.Unreadable
	p.Queue, p.next, p.Done = resp.Queue, resp.Next, resp.Done
}

// settle records the outcome of a request, and decides when to send the next.
func (p *DeadLetterPart) settle(err error, now time.Time, patience time.Duration) {
	if p.Err == nil {
		p.failingSince = now
	}
	if p.Err, p.retryAt = err, now; err == nil {
		p.backoff.Reset()
		return
	}
	p.addr, p.retryAt = "", now.Add(p.backoff.Next())
	permanent := []int32{protocol.NoPermission, protocol.InvalidParameter, protocol.RequestCodeNotSupported, protocol.MessageIllegal}
	p.gaveUp = slices.Contains(permanent, CodeOf(err)) || now.Sub(p.failingSince) >= patience
}
