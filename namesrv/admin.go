// SPDX-License-Identifier: Apache-2.0

// admin.go: UPDATE_NAMESRV_CONFIG(318), GET_NAMESRV_CONFIG(319). Sent by mqadmin. Java: DefaultRequestProcessor,
// Configuration.
// Outcomes: Success; NoPermission for a key that is blacklisted or not hot; InvalidParameter for an invalid value.
// Deviations: only keys tagged hot in config.go can change, and a request applies completely or not at all (Java
// rejects its blacklist, stores the keys it knows and ignores the rest). That closes CVE-2023-37582: no request can set
// a file path, and no value can inject a line.

package namesrv

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"rocketd/compat"
	"rocketd/internal/base/settings"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
)

// alwaysBlacklisted are the keys that cannot be updated, whatever configBlackList says.
var alwaysBlacklisted = []string{"configBlackList", "configStorePath", "configStorePathName", "kvConfigPath", "rocketmqHome"}

func (s *Server) updateConfig(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	changes, err := compat.ParseProperties(c.Request().Body)
	if err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "string2Properties error")
	}
	s.configuring.Lock()
	defer s.configuring.Unlock()
	cfg := *s.config()
	accepted := map[string]string{}
	for _, p := range changes {
		applied, err := s.applyChange(&cfg, p)
		if err != nil {
			s.log.Warn().Str("key", clip(p.Key)).Str("peer", c.RemoteAddr()).Err(err).Msg("config update rejected")
			return nil, err
		}
		if applied {
			accepted[p.Key], _ = settings.Get(&cfg, p.Key)
		}
	}
	if err := cfg.Validate(); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%s", err.Error())
	}
	if len(accepted) == 0 {
		return nil, nil
	}
	if warning := settings.RestartWarning(accepted, s.saveConfig(cfg.ConfigStorePath, accepted)); warning != "" {
		s.log.Warn().Msg(warning)
		c.SetStatus(protocol.Success, warning)
	}
	cfg.ApplyConnLimits()
	s.cfg.Store(&cfg)
	s.log.Info().Strs("keys", slices.Sorted(maps.Keys(accepted))).Str("peer", c.RemoteAddr()).Msg("config updated")
	return nil, nil
}

// applyChange sets one key of cfg if it may be changed at run time. A static key is accepted with its current value.
func (s *Server) applyChange(cfg *Config, p compat.Property) (applied bool, err error) {
	err = settings.CheckChange(p, alwaysBlacklisted, strings.Split(cfg.ConfigBlackList, ";"))
	switch {
	case errors.Is(err, settings.ErrBlackListed):
		return false, protocol.Errorf(protocol.NoPermission, "%v", err)
	case err != nil:
		return false, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	keys := settings.Keys(cfg)
	at := slices.IndexFunc(keys, func(k settings.Key) bool { return k.Name == p.Key })
	if at < 0 || !keys[at].Hot {
		if settings.Unchanged(cfg, p.Key, p.Value) {
			return false, nil
		}
		return false, protocol.Errorf(protocol.NoPermission, "the config key %s can not be changed while the name server runs", clip(p.Key))
	}
	if err := settings.Set(cfg, p.Key, p.Value); err != nil {
		return false, protocol.Errorf(protocol.InvalidParameter, "%s", err.Error())
	}
	return true, nil
}

// saveConfig persists changed keys in the configuration file, creating it if needed. Keys and values come from package
// settings, not from the request's text.
func (s *Server) saveConfig(file string, changes map[string]string) error {
	if file == "" {
		return settings.ErrNoFile
	}
	edit := func(text []byte) []byte { return settings.RewriteFile(text, changes) }
	err := vfs.Edit(s.fs, file, edit)
	if errors.Is(err, fs.ErrNotExist) {
		if err = vfs.MkdirAllSync(s.fs, filepath.Dir(file)); err == nil {
			err = vfs.WriteFileAtomic(s.fs, file, edit(nil))
		}
	}
	return err
}

func (s *Server) getConfig(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	c.SetBody([]byte(settings.Public(s.config())))
	return nil, nil
}
