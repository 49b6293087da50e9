// SPDX-License-Identifier: Apache-2.0

package jsontable

import (
	"bufio"
	"context"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

// counts is a periodically saved table.
type counts struct {
	*Kept
	mu      sync.Mutex
	numbers map[string]int
}

func openCounts(f *File) *counts {
	c := &counts{numbers: map[string]int{}}
	c.Kept = Keep(f, func(text []byte) error {
		var content struct {
			Numbers map[string]int `json:"numbers"`
		}
		err := fastjson.Unmarshal(text, &content)
		if err == nil {
			maps.Copy(c.numbers, content.Numbers)
		}
		return err
	}, func(w *bufio.Writer) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		return Print(w, protocol.DataVersion{}, nil, Value("numbers", c.numbers))
	})
	return c
}

func (c *counts) put(name string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.numbers[name] = n
	c.Changed()
}

func TestRunSavesPeriodicallyAndAtShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, disk := newClock(), vfs.NewMem()
		often, seldom := openCounts(file(disk, "often.json")), openCounts(file(disk, "seldom.json"))
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error, 1)
		go func() {
			done <- Run(ctx, clock, zerolog.Nop(), Job{"often", 5 * time.Second, often.Save}, Job{"seldom", 10 * time.Second, seldom.Save})
		}()
		often.put("a", 1)
		seldom.put("b", 7)
		synctest.Wait()
		clock.Advance(5 * time.Second)
		testkit.Eventually(t, func() bool { return !often.Dirty() }, "the first table is saved after 5 s")
		require.True(t, seldom.Dirty())
		synctest.Wait()
		clock.Advance(5 * time.Second)
		testkit.Eventually(t, func() bool { return !seldom.Dirty() }, "the second table is saved after 10 s")
		often.put("a", 2)
		cancel()
		require.NoError(t, <-done)
		again := openCounts(file(disk, "often.json"))
		require.NoError(t, again.Load())
		require.Equal(t, map[string]int{"a": 2}, again.numbers)
		require.Equal(t, "{\n\t\"dataVersion\":{\n\t\t\"counter\":0,\n\t\t\"stateVersion\":0,\n\t\t\"timestamp\":0\n\t},\n\t\"numbers\":{\n\t\t\"b\":7\n\t}\n}", mustRead(t, disk, "seldom.json"))
	})
}
