// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/stretchr/testify/require"
)

func TestTheQuickStartIsFastOnASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rejected = 500
		send := func(_ context.Context, m ...*primitive.Message) (*primitive.SendResult, error) {
			time.Sleep(40 * time.Millisecond) // the rest of an fsync on a Mac, and the next one
			if string(m[0].Body) == strconv.Itoa(rejected) {
				return nil, errors.New("rejected")
			}
			return &primitive.SendResult{MsgID: string(m[0].Body)}, nil
		}
		began, next := time.Now(), 0
		err := sendOverlapping(send, quickstartMessages, time.Second,
			func(i int) *primitive.Message { return newMessage(exampleTopic, "", "", strconv.Itoa(i)) },
			func(result *primitive.SendResult) {
				if next == rejected {
					next++
				}
				require.Equal(t, strconv.Itoa(next), result.MsgID)
				next++
			})
		require.EqualError(t, err, "1 of 1000 messages were not sent.")
		require.Equal(t, quickstartMessages, next)
		require.Less(t, time.Since(began), 3*time.Second)
	})
}
