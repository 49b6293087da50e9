// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

var withBrokers = flag.Bool("controller.brokers", false, "also run the test that starts two Java Brokers")

func TestJavaBrokersFailOver(t *testing.T) {
	if !*withBrokers {
		t.Skip("skipped: needs -controller.brokers (make controller)")
	}
	target.Require(t, target.Java)
	cluster, client := target.New(t, target.Binary, target.Options{}), newClient(t)
	controllers := start(t, target.Binary, 3, nil)
	var brokers []*target.Server
	leader := func() *target.Server {
		found, err := controllers.Leader()
		require.NoError(t, err)
		return found
	}
	await := func(master int, inSync string) {
		t.Helper()
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			got := row{1004, "brokerName=java", ""}.send(t, client, leader().Addr)
			require.Equal(t, brokers[master].Addr, got.Fields["masterAddress"])
			require.Contains(t, fmt.Sprint(got.Body), "syncStateSet:"+inSync)
		}, target.WaitTimeout, 200*time.Millisecond)
	}
	for i, inSync := range []string{"[1]", "[1 2]"} {
		b, err := cluster.AddControlled(target.Java, fmt.Sprint("java-", i), "java", controllers.Addr(), map[string]string{
			"allAckInSyncStateSet": "true", "mappedFileSizeCommitLog": "10485760", "brokerFastFailureEnable": "false",
		})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, b.Kill()) })
		brokers = append(brokers, b)
		await(0, inSync)
	}
	load := target.StartLoad(1, func(body []byte) error {
		time.Sleep(20 * time.Millisecond) // limits the rate
		send := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{ProducerGroup: "p", Topic: "T", DefaultTopic: "TBW102", DefaultTopicQueueNums: 1})
		send.Body = body
		for _, b := range brokers {
			if resp, err := (&target.Cluster{Broker: b}).Request(send); err == nil && resp.Code == protocol.Success {
				return nil
			}
		}
		return errors.New("no master")
	})
	defer load.End()
	awaitAcks := func() {
		before := load.Count()
		require.Eventually(t, func() bool { return load.Count() > before+10 }, target.WaitTimeout, 50*time.Millisecond)
	}
	awaitAcks()

	t.Log("all controllers lose their state")
	require.NoError(t, controllers.Close())
	for i, m := range controllers.Members {
		require.NoError(t, os.RemoveAll(controllers.StoreDir(i)))
		require.NoError(t, m.Start())
	}
	awaitAcks()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		got := row{1002, "clusterName=DefaultCluster brokerName=java brokerId=1 designateElect=true", ""}.send(t, client, leader().Addr)
		require.True(t, slices.Contains([]int32{protocol.Success, protocol.ControllerMasterStillExist}, got.Code), got.Remark)
	}, target.WaitTimeout, time.Second)
	await(0, "[1 2]")
	awaitAcks()

	t.Log("the controllers' leader and the master are killed")
	require.NoError(t, errors.Join(leader().Kill(), brokers[0].Kill()))
	await(1, "[2]")
	awaitAcks()
	acked := load.End()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		records, err := (&target.Cluster{Broker: brokers[1]}).ReadQueues("T", 1)
		require.NoError(t, err)
		stored := map[string]bool{}
		for _, r := range records {
			stored[string(r.Body)] = true
		}
		for body := range acked {
			require.True(t, stored[body], "%q was acknowledged", body)
		}
	}, time.Minute, time.Second)
}
