// SPDX-License-Identifier: Apache-2.0

// failure.go: the pull that follows a failed offset query. clientrelay.AdaptFailures adapts the failure itself.

package relay

import (
	"context"

	"rocketd/internal/clientrelay"
	"rocketd/internal/model/failure"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// resolvePullOffset gives a pull that follows a failed offset query the result of that query. A Java Broker does not.
func (r *request) resolvePullOffset(ctx context.Context) error {
	if !clientrelay.PullsWithoutOffset(&r.cmd, rpc.IntField(&r.cmd, "queueOffset")) {
		return nil
	}
	query := *r
	query.cmd.Code = protocol.QueryConsumerOffset // its fields are a subset of the pull's
	switch resp, err := query.toQueue(ctx, brokerTimeout); {
	case err != nil:
		return err
	case resp.Code == protocol.Success:
		offset, _ := resp.Field("offset")
		r.cmd.SetField("queueOffset", offset)
	case resp.Code != protocol.QueryNotFound:
		return failure.OfResponse(resp).Errorf(resp.Code, "%s", resp.Remark)
	}
	return nil
}
