// SPDX-License-Identifier: Apache-2.0

// redrive_origin_test.go: a redrive finds the topic, queue and consumers that a dead letter belongs to.

package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/deadletter"
	"rocketd/protocol"
)

func TestAForwardedRetryIsRedrivenForTheTopicThatItsGroupConsumes(t *testing.T) {
	withDeadLetters(t, nil, func(t *testing.T, f *deadFixture) {
		f.must(protocol.UpdateAndCreateTopic, newTopicFields("upstream", ""), "")
		f.kill("T", "RETRY_TOPIC=upstream", "a")
		require.Equal(t, []string{"a"}, f.pop("G", "T", "invisibleTime=3600000"))
		f.request(protocol.RedriveDeadLetters, deadletter.Request{Consumer: deadletter.GRPC})
		require.Equal(t, []string{"a"}, f.pop("G", "T", "invisibleTime=3600000"))
	})
}

func TestADeadLetterThatOmitsItsNamespaceIsSelectedByTheStoredTopic(t *testing.T) {
	withDeadLetters(t, nil, func(t *testing.T, f *deadFixture) {
		f.group = "prod%G"
		f.kill("prod%T", "", "a")
		f.must(protocol.SendMessage, sendFields("%RETRY%prod%G", "queueId=0 reconsumeTimes=17 properties="+props("RETRY_TOPIC=T")), "orderly")
		want := []deadletter.TopicCount{{Topic: "prod%T", Count: 2, RetryTopic: "%RETRY%prod%G"}}
		require.Equal(t, want, f.redrive(deadletter.Selection{Topic: "prod%T"}).Topics)
	})
}

func TestARedriveKeepsToItsPreview(t *testing.T) {
	withDeadLetters(t, nil, func(t *testing.T, f *deadFixture) {
		f.kill("T", "", "a")
		f.kill("U", "", "b")
		previewed := []deadletter.TopicCount{{Topic: "T", Count: 1, RetryTopic: "%RETRY%G_T"}, {Topic: "U", Count: 1, Problem: deadletter.UnknownConsumer}}
		// Now the Broker can tell the consumers of U, but not those of T.
		f.must(protocol.PullMessage, pullFields("U", 0, "consumerGroup=G"), "")
		require.Equal(t, previewed, f.request(protocol.RedriveDeadLetters, deadletter.Request{Previewed: previewed}).Topics)
		f.requireStates("rn")
	})
}

func TestArchivedDeadLettersOfARecreatedQueueHaveNoOldStates(t *testing.T) {
	small := func(c *Config) { c.CommitLogFileSize, c.MaxMessageSize, c.FileReservedTime = 64<<10, 32<<10, 0 }
	withDeadLetters(t, small, func(t *testing.T, f *deadFixture) {
		f.kill("T", "", "a")
		f.redrive(deadletter.Selection{})
		f.must(protocol.DeleteTopicInBroker, "topic=%DLQ%G", "")
		f.must(protocol.UpdateAndCreateTopic, newTopicFields("%DLQ%G", "attributes=+reserve.time=1000"), "")
		f.kill("T", "", "b", "c")
		for range 8 {
			f.must(protocol.SendMessage, sendFields("T", ""), strings.Repeat("x", 30<<10))
		}
		time.Sleep(time.Minute)
		for start, first := time.Now(), int64(0); first < 2; time.Sleep(10 * time.Second) {
			require.Less(t, time.Since(start), 10*time.Minute, "retention must delete the dead letters from the commit log")
			f.b.store.DeleteExpired()
			first, _, _ = f.b.store.QueueRangeWithUnconfirmed("%DLQ%G", 0)
		}
		f.requireStates("nn")
	})
}
