// SPDX-License-Identifier: Apache-2.0

package namesrv

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/settings"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

const confPath = "/ns/namesrv.conf"

func newConfiguredServer(t *testing.T) *fixture {
	t.Helper()
	files := vfs.NewMem()
	write(t, files, confPath, "# mine\nlistenPort=9876\norderMessageEnable = false\n")
	return openServer(t, files, func(c *Config) { c.ConfigStorePath = confPath })
}

func (f *fixture) update(text string) *protocol.Command {
	f.t.Helper()
	return f.call(protocol.UpdateNamesrvConfig, nil, []byte(text))
}

func TestHotKeyChangesAtOnceAndInItsFile(t *testing.T) {
	f := newConfiguredServer(t)
	require.Equal(t, protocol.Success, f.update("orderMessageEnable=true\n").Code)
	require.True(t, f.config().OrderMessageEnable)
	text := f.text(confPath)
	require.Contains(t, text, "# mine\nlistenPort=9876\n")
	require.Contains(t, text, "true")
	require.Contains(t, string(f.must(protocol.GetNamesrvConfig, nil, nil).Body), "\norderMessageEnable=true\n")
}

// The file that configStorePath names need not exist before the first change.
func TestTheFirstChangeMakesTheFile(t *testing.T) {
	f := newServer(t, func(c *Config) { c.ConfigStorePath = "/ns/new/namesrv.conf" })
	require.Equal(t, protocol.Success, f.update("orderMessageEnable=true\n").Code)
	require.Equal(t, "orderMessageEnable=true\n", f.text("/ns/new/namesrv.conf"))
}

func TestEmptyUpdateIsFine(t *testing.T) {
	f := newConfiguredServer(t)
	require.Equal(t, protocol.Success, f.update("").Code)
	require.Equal(t, protocol.Success, f.update("# nothing\n").Code)
	require.NotContains(t, f.names(), confPath+".bak", "nothing was written")
}

// Keys that name files cannot be changed, however they are spelled.
func TestBlackListedKeys(t *testing.T) {
	for _, key := range []string{
		"configBlackList", "configStorePath", "kvConfigPath", "rocketmqHome", "configStorePathName",
		"ConfigStorePath", "  configStorePath", "KVCONFIGPATH", "\tkvConfigPath", `\u0063onfigStorePath`,
	} {
		f := newConfiguredServer(t)
		before := f.text(confPath)
		resp := f.update("orderMessageEnable=true\n" + key + "=/tmp/owned\n")
		require.Equal(t, protocol.NoPermission, resp.Code, "%q", key)
		require.Equal(t, "Can not update config in black list.", resp.Remark)
		require.Equal(t, before, f.text(confPath))
		require.Equal(t, []string{confPath}, f.names(), "no file appeared")
		require.False(t, f.config().OrderMessageEnable, "all of a request or none")
	}
}

func TestOnlyHotKeysChange(t *testing.T) {
	for _, key := range []string{"listenPort", "bindAddress", "scanNotActiveBrokerInterval", "defaultThreadPoolQueueCapacity", "serverMaxFrameBytes", "noSuchKey", "OrderMessageEnable"} {
		f := newConfiguredServer(t)
		resp := f.update(key + "=1\n")
		require.Equal(t, protocol.NoPermission, resp.Code, key)
		require.Contains(t, resp.Remark, key)
	}
}

func TestKeysOfTheOperatorsBlackList(t *testing.T) {
	f := newServer(t, func(c *Config) { c.ConfigBlackList = "orderMessageEnable; enableTopicList" })
	for _, key := range []string{"orderMessageEnable", "enableTopicList", "kvConfigPath"} {
		require.Equal(t, settings.ErrBlackListed.Error(), f.update(key+"=true\n").Remark, key)
	}
}

// No value can inject a line into the file.
func TestValuesThatWouldBreakTheFile(t *testing.T) {
	for _, value := range []string{`true\nkvConfigPath=/tmp/owned`, `true\r`, `\u0000`, `1\u000akvConfigPath=/x`, "12\\\n\\nlistenPort=1"} {
		for _, key := range []string{"orderMessageEnable", "maxRegisteredBrokers"} {
			f := newConfiguredServer(t)
			before := f.text(confPath)
			require.Equal(t, protocol.InvalidParameter, f.update(key+"="+value+"\n").Code, "%s=%q", key, value)
			require.Equal(t, before, f.text(confPath))
		}
	}
}

func TestInvalidValuesAreRejected(t *testing.T) {
	f := newConfiguredServer(t)
	for _, change := range []string{"orderMessageEnable=maybe", "maxRegisteredBrokers=x", "maxRegisteredBrokers=0", "maxKvConfigBytes=-1"} {
		require.Equal(t, protocol.InvalidParameter, f.update(change+"\n").Code, change)
	}
}

func TestAChangeTakesEffectIfTheFileCannotBeRewritten(t *testing.T) {
	f := newConfiguredServer(t)
	require.Empty(t, f.update("orderMessageEnable=false\n").Remark)
	f.failWrites()
	resp := f.update("orderMessageEnable=true\n")
	require.Equal(t, protocol.Success, resp.Code)
	require.Contains(t, resp.Remark, "will be lost at the next restart: failed to save orderMessageEnable")
	require.True(t, f.config().OrderMessageEnable)
}

func TestGetConfigIsPropertiesText(t *testing.T) {
	f := newServer(t)
	text := string(f.must(protocol.GetNamesrvConfig, nil, nil).Body)
	require.Contains(t, text, "\nlistenPort=9876\n")
	require.Contains(t, text, "\nscanNotActiveBrokerInterval=5000\n")
	require.Contains(t, text, "kvConfigPath=/ns/kvConfig.json\n")
}

// Admin tools send back all keys, including the unchanged ones.
func TestAKeyWithItsPresentValueIsNoChange(t *testing.T) {
	f := newConfiguredServer(t)
	require.Equal(t, protocol.Success, f.update("scanNotActiveBrokerInterval=5000\nbindAddress="+f.config().BindAddress+"\norderMessageEnable=true\n").Code)
	require.True(t, f.config().OrderMessageEnable)
	require.NotContains(t, f.text(confPath), "bindAddress")
}
