// SPDX-License-Identifier: Apache-2.0

// servers.go: findings about NameServers and Brokers.

package doctor

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

func nameServersDown(s *Snapshot) *Finding {
	if s.NamesErr == nil {
		return nil
	}
	return &Finding{
		Level: Critical, What: i18n.T("no NameServer responds: new clients cannot find a Broker"),
		Evidence: i18n.T("Last error: {1}", s.NamesErr), Remedy: i18n.T("Start the NameServer, or correct namesrvAddr."),
	}
}

// nameServerDown reports a NameServer that is down while others respond. nameServersDown covers a total outage.
func nameServerDown(s *Snapshot, ns *NameServer) *Finding {
	if ns.Err == nil || s.NamesErr != nil {
		return nil
	}
	f := &Finding{
		Level: Warning, ID: "nameserver-down/" + ns.Addr, Since: ns.errSince,
		What: i18n.T("does not respond: clients depend on the other NameServers"), Evidence: i18n.T("Last error: {1}", ns.Err),
		Remedy: i18n.T("Start the NameServer. If it was decommissioned, remove it from namesrvAddr."),
	}
	if !ns.errSince.IsZero() {
		f.grace = s.limits.Restart
	}
	return f
}

// nameServerLacksBrokers reports a NameServer that does not list a Broker that another NameServer lists.
func nameServerLacksBrokers(s *Snapshot, ns *NameServer) *Finding {
	if ns.Err != nil {
		return nil
	}
	var lacking i18n.List
	var lasted time.Duration
	for _, b := range s.Brokers {
		if b.Err == nil && b.Registered.Equal(s.At) && ns.info.BrokerAddrTable[b.Name].BrokerAddrs[b.ID] == "" {
			lacking, lasted = append(lacking, b.Name+" "+b.Addr), max(lasted, min(b.registeredFor, ns.uptime()))
		}
	}
	if lacking == nil {
		return nil
	}
	return &Finding{
		Level: Critical, ID: "nameserver-incomplete/" + ns.Addr,
		Since: s.At.Add(-lasted), grace: s.limits.Restart,
		What:     i18n.T("lacks {1} {1|Broker|Brokers}, which its clients cannot find", len(lacking)),
		Evidence: i18n.T("Only other NameServers list {1}.", abbreviate(lacking)),
		Remedy:   i18n.T("List all NameServers in each Broker's namesrvAddr."), Command: i18n.Command("clusterList"),
	}
}

func noBrokers(s *Snapshot) *Finding {
	if s.NamesErr != nil || len(s.Brokers) > 0 {
		return nil
	}
	return &Finding{
		Level: Critical, What: i18n.T("no Broker is registered"), Evidence: i18n.T("The NameServers' list of Brokers is empty."),
		Remedy: i18n.T("Start a Broker whose namesrvAddr lists this NameServer."), Command: i18n.Command("clusterList"),
	}
}

func brokerDown(s *Snapshot, b *Broker) *Finding {
	if b.Err == nil {
		return nil
	}
	f := &Finding{
		detail: b.Addr, Since: b.ErrSince, Level: Critical, What: i18n.T("does not respond: its topics and lag are unknown"),
		Evidence: i18n.T("{1}, since {2} or earlier: {3}.", b.Addr, b.ErrSince, b.Err),
		Remedy:   i18n.T("Start the Broker, or check its broker.log and the network. If it was decommissioned, dismiss this finding."), Command: i18n.Command("brokerStatus", "-b", b.Addr),
		brokerUnregistered: !b.Registered.Equal(s.At),
	}
	if s.restarting(b) {
		f.grace = s.limits.Restart
	}
	switch {
	case adminclient.CodeOf(b.Err) >= 0:
		f.cause = "rejects"
		f.Level, f.What = Warning, i18n.T("rejects queries: its topics and lag are unknown")
		f.Remedy = i18n.T("With access control, the console needs innerClientAuthenticationCredentials and consoleBrokers, and mqadmin conf/tools.yml.")
	case s.serving[b.Name].Err == nil && b.ID == adminclient.MasterID && s.serving[b.Name].ID != adminclient.MasterID:
		f.Level, f.What = Warning, i18n.T("the master does not respond")
	case s.serving[b.Name].Err == nil:
		f.Level, f.What = Warning, i18n.T("a replica does not respond: messages have one replica fewer")
	}
	// A NameServer drops a Broker whose process has ended, so one that is still registered is probably running.
	if b.Registered.Equal(s.At) && strings.HasPrefix(adminclient.ReasonOf(b.Err), "connect to ") {
		f.cause, f.Remedy = "address", addressRemedy()
		f.Evidence = i18n.T("{1} The Broker is still registered, so its advertised address is probably wrong or blocked.", f.Evidence)
	}
	return f
}

func unregistered(s *Snapshot, b *Broker) *Finding {
	if s.NamesErr != nil || b.Registered.Equal(s.At) {
		return nil
	}
	return &Finding{
		detail: b.Addr, Since: b.Registered, grace: s.limits.Restart, Level: Critical, What: i18n.T("is running, but is not registered with any NameServer"),
		Evidence: i18n.T("{1} was last registered at {2}.", b.Addr, b.Registered), Remedy: i18n.T("Check the Broker's namesrvAddr and its broker.log."),
	}
}

func noMaster(s *Snapshot, b *Broker) *Finding {
	if s.serving[b.Name] != b || b.ID == adminclient.MasterID || s.replicaRestarting(b.Name) {
		return nil
	}
	f := &Finding{
		Level: Critical, What: i18n.T("has no master and accepts no messages"), Evidence: i18n.T("Only the slave {1} responds.", b.Addr),
		Remedy: i18n.T("Start the master. With automatic failover, an election needs more than half of the voters."), Command: i18n.Command("clusterList"),
	}
	if master := s.intendedMaster(b); master != nil {
		f.Evidence = i18n.T("{1} Its commit log is empty, no master with its brokerName is known, and the master {2} has no slave.", f.Evidence, master.Name)
		f.Remedy = i18n.T("The slave's brokerName probably differs from its master's: set the same name, and restart the slave. Otherwise start its master.")
	}
	return f
}

// intendedMaster returns a master without slaves in the cluster of a static slave that has never had a master, or nil.
func (s *Snapshot) intendedMaster(slave *Broker) *Broker {
	if slave.Number("commitLogMaxOffset") > 0 || votingBrokers(slave) > 0 || slave.hasKey("enableControllerMode") || slave.hasKey("enableDLegerCommitLog") ||
		slices.ContainsFunc(s.replicas[slave.Name], func(b *Broker) bool { return b.ID == adminclient.MasterID || b.ID == Replaced }) {
		return nil
	}
	for _, b := range s.Brokers {
		if b.ID == adminclient.MasterID && b.Cluster == slave.Cluster && len(s.replicas[b.Name]) == 1 {
			return b
		}
	}
	return nil
}

func readOnly(s *Snapshot, b *Broker) *Finding {
	if !b.ReadOnly || b.ID != adminclient.MasterID {
		return nil
	}
	f := &Finding{
		Level: Warning, What: i18n.T("is read-only"), Evidence: i18n.T("The NameServers do not route producers to this Broker."),
		Remedy: i18n.T("Enable writes again when the maintenance is finished."), Command: i18n.Command("addWritePerm", "-b", b.Name),
	}
	if perm, err := strconv.Atoi(b.Config["brokerPermission"]); err == nil && int32(perm)&protocol.PermWrite == 0 {
		f.Evidence, f.Command = i18n.T("The Broker has brokerPermission={1}.", perm), i18n.Command("updateBrokerConfig", "-b", b.Addr, "-k", "brokerPermission", "-v", "6")
	}
	topics := s.dependentTopics(b)
	if b.Status[diagnostics.DrainAttribute] != diagnostics.NotDraining {
		if topics == nil {
			return nil
		}
		f.Command = i18n.Command("drainBroker", "-b", b.Name, "--undo")
	}
	if topics != nil {
		f.Level, f.Remedy = Critical, i18n.T("Enable writes again: no other Broker accepts sends to {1}.", abbreviate(topics))
	}
	return f
}

// votingBrokers counts the Brokers in electionVoters. The voter with id 0 is a NameServer.
func votingBrokers(b *Broker) (count int) {
	for voter := range strings.SplitSeq(b.Config["electionVoters"], ";") {
		number, _, _ := strings.Cut(strings.TrimSpace(voter), "@")
		if id, _ := strconv.Atoi(number); id > 0 {
			count++
		}
	}
	return count
}

func slaveMissing(s *Snapshot, b *Broker) *Finding {
	if b.ID != adminclient.MasterID || s.replicaRestarting(b.Name) || s.replicaRejoined(b.Name) {
		return nil
	}
	slaves := s.slavesOf(b)
	wanted, connected := max(len(slaves), votingBrokers(b)-1), 0
	for _, slave := range slaves {
		if slave.Err == nil {
			connected++
		}
	}
	var uncounted []string
	if b.Slaves != nil {
		for _, conn := range b.Slaves.HAConnectionInfo {
			if conn.Uncounted {
				uncounted = append(uncounted, conn.Addr)
			}
		}
		connected = len(b.Slaves.HAConnectionInfo) - len(uncounted)
	}
	// In these two modes every master reports SYNC_MASTER, even the sole member of its group.
	if b.Config["brokerRole"] == "SYNC_MASTER" && !b.hasKey("enableControllerMode") && !b.hasKey("enableDLegerCommitLog") {
		wanted = max(wanted, 1)
	}
	if connected+len(where(slaves, s.waitsAtDamage)) >= wanted {
		return nil
	}
	f := &Finding{
		Level: Warning, What: i18n.T("a slave is missing"), Evidence: i18n.T("Replicating slaves: {1} of {2}.", connected, wanted),
		Remedy: i18n.T("Start the slave, and check that it can reach the master's haListenPort."), Command: i18n.Command("haStatus", "-b", b.Addr),
	}
	if len(slaves) >= wanted && !slices.ContainsFunc(slaves, func(slave *Broker) bool { return slave.Err != nil }) {
		f.cause = "running"
		f.Remedy = i18n.T("The slave is running: see its broker.log. If it cannot connect, check the master's brokerIP2={1} and haListenPort={2}. If its store is from another replica group, move that store away.", b.Config["brokerIP2"], b.Config["haListenPort"])
	}
	for _, slave := range slaves {
		if slave.Err == nil && slave.report != nil && slave.report.ReplicationError != "" {
			f.Evidence = i18n.T("{1} The slave {2} reports: {3}.", f.Evidence, slave.Addr, slave.report.ReplicationError)
		}
	}
	if uncounted != nil {
		f.Evidence = i18n.T("{1} {2} replicates, but is not a registered, reachable slave with this brokerName and brokerClusterName.",
			f.Evidence, strings.Join(uncounted, ", "))
	}
	if b.Slaves != nil && b.Slaves.SlaveNotAvailable {
		f.Remedy = i18n.T("{1} Sends do not get SEND_OK meanwhile. If the slave was removed, run mqadmin forgetSlave -b {2}.", f.Remedy, b.Addr)
	}
	return f
}

// slaveLacksMetadata reports a slave that a static master counts as out of sync for another reason than its lag.
func slaveLacksMetadata(_ *Snapshot, b *Broker) *Finding {
	if b.Slaves == nil || votingBrokers(b) > 0 || b.hasKey("enableControllerMode") || b.hasKey("enableDLegerCommitLog") {
		return nil
	}
	maxLag, _ := strconv.ParseInt(b.Config["haMaxGapNotInSync"], 10, 64)
	for _, slave := range b.Slaves.HAConnectionInfo {
		if !slave.InSync && !slave.Uncounted && slave.Diff < maxLag {
			f := &Finding{
				Level: Warning, What: i18n.T("a slave does not replicate topics, groups and offsets"),
				Evidence: i18n.T("The master reports {1} as out of sync, although it replicates the commit log.", slave.Addr),
				Remedy:   i18n.T("See the slave's broker.log. Check its internal credentials, and that it can reach the master's listenPort."),
				Command:  i18n.Command("haStatus", "-b", b.Addr),
			}
			if a := b.Archive(); a != nil && a.Objects > 0 {
				f.Remedy = i18n.T("{1} It also needs the objects in {2}: check its archiveUrl, or wait until it has copied them.", f.Remedy, a.Location)
			}
			return f
		}
	}
	return nil
}

// BytesBehind returns a slave's replication lag in bytes of the commit log.
func (s *Snapshot) BytesBehind(slave *Broker) int64 {
	return max(s.serving[slave.Name].Number("commitLogMaxOffset")-slave.Number("commitLogMaxOffset"), 0)
}

func slaveBehind(s *Snapshot, b *Broker) *Finding {
	if s.BytesBehind(b) < int64(s.limits.SlaveLagMiB)<<20 || s.waitsAtDamage(b) {
		return nil
	}
	return &Finding{
		detail: b.Addr, Level: Warning, What: i18n.T("a slave is {1} behind", i18n.Bytes(s.BytesBehind(b))),
		Evidence: i18n.T("The commit log of {1} is that much shorter than the master's.", b.Addr),
		Remedy:   i18n.T("Unless the slave is catching up, check its disk and the network."), Command: i18n.Command("haStatus", "-b", s.serving[b.Name].Addr),
	}
}

// minSlowSlaveTime keeps a short stall of a healthy slave from being reported.
const minSlowSlaveTime = 30 * time.Second

// slaveSlow reports a slave that its elected master has measured as slow, unless slaveBehind reports it.
func slaveSlow(s *Snapshot, b *Broker) *Finding {
	master := s.serving[b.Name]
	if master == nil || master.Slaves == nil || slaveBehind(s, b) != nil {
		return nil
	}
	for _, conn := range master.Slaves.HAConnectionInfo {
		slow := conn.Slow
		if slow == nil || slow.BrokerID != b.ID || millis(slow.DurationMs) < minSlowSlaveTime {
			continue
		}
		f := &Finding{
			detail: b.Addr, cause: "slow", Level: Warning, What: i18n.T("a slow slave delays sends"),
			Evidence: i18n.T("{1} acknowledges messages {2} ms later than the other replicas.", describeReplica(b.ID, b.Addr), slow.DelayMs),
			Remedy:   i18n.T("Check the slave's disk, CPU and network."), Command: i18n.Command("haStatus", "-b", master.Addr),
		}
		if !conn.InSync {
			f.What = i18n.T("a slow slave has left the SyncStateSet")
		} else if keys := keysForEviction(master); keys != nil {
			f.Remedy = i18n.T("{1} To keep sends from waiting for a slow slave, set {2} on all replicas, unless one runs Apache RocketMQ.",
				f.Remedy, strings.Join(keys, ", "))
		}
		return f
	}
	return nil
}

// keysForEviction returns the settings that an elected master lacks to evict a slow slave.
func keysForEviction(master *Broker) (keys []string) {
	if master.hasKey("allAckInSyncStateSet") {
		keys = append(keys, "allAckInSyncStateSet=false")
	}
	required, _ := strconv.Atoi(master.Config["inSyncReplicas"])
	if master.hasKey("enableControllerMode") {
		minimum, _ := strconv.Atoi(master.Config["minInSyncReplicas"])
		required = max(required, minimum)
	}
	if required == 1 { // 0 is the default, which is 2 wherever a slave can be spared
		keys = append(keys, "inSyncReplicas=2")
	}
	return keys
}

func timerLate(s *Snapshot, b *Broker) *Finding {
	late, waiting := time.Duration(b.Number("timerReadBehind"))*time.Second, b.Number("timerCongestNum")
	if b.report != nil {
		late = max(late, millis(b.report.TimerOverdueMs))
	}
	if b.ID != adminclient.MasterID || late < min(s.limits.TimerDelay, firstCommit) || waiting == 0 {
		return nil
	}
	level := OK
	if late >= s.limits.TimerDelay {
		level = Critical
	}
	return &Finding{
		Level: level, What: i18n.T("delivers scheduled messages {1} late", late), Evidence: i18n.T("Messages in the timer: {1}.", waiting),
		Remedy: i18n.T("Check the Broker's disk and broker.log, and spread out messages that are due at the same time."), Page: "waiting",
	}
}

func producersGone(_ *Snapshot, b *Broker) *Finding {
	var groups i18n.List
	var topics []string
	count := 0
	for _, u := range b.Undecided {
		if u.Checked && u.Producers == 0 {
			groups, topics, count = append(groups, u.Group), append(topics, u.Topics...), count+u.Count
		}
	}
	if count == 0 {
		return nil
	}
	return &Finding{
		Level: Critical, What: i18n.T("{1} unresolved {1|transaction|transactions} with no producer to check", count), topics: topics,
		Evidence: i18n.T("No producer of {1} is connected.", groups[:min(len(groups), 5)]), Page: "waiting", Command: i18n.Command("producer", "-b", b.Addr),
		Remedy: i18n.T("Start a producer soon: the Broker discards the half messages after fileReservedTime, or sooner with transactionCheckMax."),
	}
}
