// SPDX-License-Identifier: Apache-2.0

package main

import (
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/stretchr/testify/require"

	"rocketd/rmqtest"
)

// The sends time out after 3 s. A panic of the client would end the test binary.
func TestAsyncProducerSurvivesTimeouts(t *testing.T) {
	srv := rmqtest.Start(t)
	srv.CreateTopic("Jodie_topic_1023", 1)
	srv.Inject(rmqtest.Fault{On: rmqtest.Sends, Delay: time.Hour})
	require.NoError(t, asyncProducer(primitive.NamesrvAddr{srv.NamesrvAddr()}))
}
