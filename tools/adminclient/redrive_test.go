// SPDX-License-Identifier: Apache-2.0

package adminclient

import (
	"context"
	"encoding/json/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/model/deadletter"
	"rocketd/protocol"
)

// stalledMaster is a NameServer and a master with one redriven dead letter. It stores each change, but confirms none before until.
type stalledMaster struct {
	until     time.Time
	copies    int
	previewed []deadletter.TopicCount // of the last change
}

func (m *stalledMaster) Call(_ context.Context, _ string, req *protocol.Command) (*protocol.Command, error) {
	if req.Code == protocol.GetRouteInfoByTopic {
		return &protocol.Command{Body: []byte(`{"brokerDatas":[{"brokerName":"a","brokerAddrs":{"0":"a:1"}}]}`)}, nil
	}
	var r deadletter.Request
	if err := json.Unmarshal(req.Body, &r); err != nil {
		return nil, err
	}
	resp := deadletter.Response{Queue: deadletter.Queue{Counts: deadletter.Counts{Redriven: 1}, End: 1}, Before: 1}
	if r.Limit > 0 {
		resp.Done, resp.Topics = true, []deadletter.TopicCount{{Topic: "T", Count: 1, RetryTopic: "%RETRY%G"}}
	}
	if req.Code == protocol.RedriveDeadLetters {
		if m.copies, m.previewed = m.copies+len(resp.Topics), r.Previewed; time.Now().Before(m.until) {
			return &protocol.Command{Code: protocol.FlushSlaveTimeout}, nil
		}
	}
	body, err := json.Marshal(resp)
	return &protocol.Command{Body: body}, err
}

func TestRedrivingAgainRepeatsABatchOnlyOnceWhileASlaveStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &stalledMaster{until: time.Now().Add(time.Minute)}
		a := &Admin{Ctx: t.Context(), Client: m, Names: []string{"n:1"}, Clock: clockwork.NewRealClock(), Timeout: time.Second}
		job := DeadLetterJob{Group: "G", Selection: deadletter.Selection{States: deadletter.States}, Patience: 2 * time.Minute}
		preview, err := a.PreviewDeadLetters(job)
		require.NoError(t, err)
		job.Scopes = preview.Scopes()
		_, err = a.RedriveDeadLetters(job)
		require.NoError(t, err)
		require.Equal(t, 2, m.copies)
		require.Equal(t, preview.Parts[0].Topics, m.previewed)
	})
}
