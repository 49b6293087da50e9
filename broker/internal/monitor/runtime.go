// SPDX-License-Identifier: Apache-2.0

// runtime.go: the store and throughput statistics of GET_BROKER_RUNTIME_INFO. Java: StoreStatsService.

package monitor

import (
	"fmt"
	"maps"
	"math"
	"strconv"
	"time"

	"rocketd/broker/internal/delay"
	"rocketd/broker/internal/stats"
	"rocketd/compat"
	"rocketd/protocol/message"
)

// RuntimeInfo adds the statistics of the store, the timer and the delay levels, the rates and the put latency to info.
func (m *Monitor) RuntimeInfo(info map[string]string) {
	for _, part := range []map[string]string{m.runtimeStore(), m.runtimeRates(), m.runtimePutLatency(), m.runtimeDelays(), m.runtimeTimer()} {
		maps.Copy(info, part)
	}
}

func (m *Monitor) runtimeTimer() map[string]string {
	var state delay.TimerState
	if m.timer != nil {
		state = m.timer.State()
	}
	return map[string]string{
		"timerReadBehind": decimal(int64(state.Late / time.Second)), "timerOffsetBehind": decimal(state.Unentered), "timerCongestNum": decimal(state.Waiting),
		"timerEnqueueTps": compat.Double(m.Stats.TimerEntered.Rate(1)), "timerDequeueTps": compat.Double(m.Stats.TimerFired.Rate(1)),
	}
}

func (m *Monitor) runtimeStore() map[string]string {
	marks, opened := m.store.Marks(), m.store.Stats()
	ratio, capacity := m.diskUsage(m.CommitLogDir)
	queues, _ := m.diskUsage(m.QueueDir)
	if marks.Appended == 0 {
		marks.Min = -1 // Java's value for an empty commit log
	}
	return map[string]string{
		"commitLogMinOffset":                   decimal(marks.Min),
		"commitLogMaxOffset":                   decimal(marks.Appended),
		"dispatchBehindBytes":                  decimal(m.store.DispatchBehind()),
		"dispatchMaxBuffer":                    "0",
		"earliestMessageTimeStamp":             decimal(opened.EarliestStoreMs),
		"remainHowManyDataToFlush":             compat.HumanBytes(marks.Appended - marks.Flushed),
		"remainTransientStoreBufferNumbs":      decimal(math.MaxInt32),
		"pageCacheLockTimeMills":               "0",
		"commitLogDiskRatio":                   ratio,
		"commitLogDiskRatio_" + m.CommitLogDir: ratio,
		"consumeQueueDiskRatio":                queues,
		"commitLogDirCapacity":                 capacity,
	}
}

func (m *Monitor) diskUsage(dir string) (ratio, capacity string) {
	usage, err := m.store.DiskUsage(dir)
	if err != nil {
		return "-1.0", "Total : 0 B, Free : 0 B."
	}
	ratio = compat.Double(math.Ceil(usage.UsedRatio()*100) / 100)
	return ratio, fmt.Sprintf("Total : %s, Free : %s.", compat.HumanBytes(usage.Total), compat.HumanBytes(usage.Free))
}

func (m *Monitor) runtimeRates() map[string]string {
	s := m.Stats
	putYesterday, putToday, getYesterday, getToday := s.Mornings()
	userPuts, userGets := s.UserTotals() // Java excludes system topics from the daily totals
	puts, bytes := s.PutMessages.Total(), s.PutBytes.Total()
	average := 0.0
	if puts > 0 {
		average = float64(bytes) / float64(puts)
	}
	transferred := rates(s.GetMessages)
	return map[string]string{
		"msgPutTotalYesterdayMorning": decimal(putYesterday),
		"msgPutTotalTodayMorning":     decimal(putToday),
		"msgPutTotalTodayNow":         decimal(userPuts),
		"msgGetTotalYesterdayMorning": decimal(getYesterday),
		"msgGetTotalTodayMorning":     decimal(getToday),
		"msgGetTotalTodayNow":         decimal(userGets),
		"putTps":                      rates(s.PutMessages),
		"getFoundTps":                 rates(s.GetFound),
		"getMissTps":                  rates(s.GetMiss),
		"getTotalTps":                 rates(s.GetFound, s.GetMiss),
		"getTransferredTps":           transferred,
		"getTransferedTps":            transferred, // the spelling that 4.x tools read
		"putMessageTimesTotal":        decimal(puts),
		"putMessageSizeTotal":         decimal(bytes),
		"putMessageFailedTimes":       decimal(s.PutFailed.Total()),
		"putMessageAverageSize":       compat.Double(average),
		"getMessageEntireTimeMax":     "0",
	}
}

// rates formats the summed rates of the meters over 10 s, 1 min and 10 min.
func rates(meters ...*stats.Meter) string {
	text := ""
	for i, seconds := range []int{10, 60, 600} {
		sum := 0.0
		for _, meter := range meters {
			sum += meter.Rate(seconds)
		}
		if i > 0 {
			text += " "
		}
		text += compat.Double(sum)
	}
	return text
}

func (m *Monitor) runtimeDelays() map[string]string {
	table := map[string]string{}
	for level, offset := range m.Delays.All() {
		_, end, _ := m.store.QueueRange(message.ScheduleTopic, level-1)
		table["scheduleMessageOffset_"+decimal(int64(level))] = decimal(offset) + "," + decimal(max(end, 0))
	}
	return table
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }
