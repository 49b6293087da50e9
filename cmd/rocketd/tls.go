// SPDX-License-Identifier: Apache-2.0

// tls.go: TLS settings from Java properties and from tls.config.file. Java: TlsSystemConfig, TlsHelper.

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"rocketd/conf"
	"rocketd/internal/base/certs"
	"rocketd/internal/base/settings"
)

// oldModeProperty is the name of tls.server.mode in Apache RocketMQ's documentation. Its servers no longer read it.
const oldModeProperty = "org.apache.rocketmq.remoting.ssl.mode"

// applyTLS adds TLS settings to cfg: Java properties override broker.conf, and tls.config.file overrides both.
func (o javaOptions) applyTLS(cfg *certs.TLSConfig, warn func(string)) error {
	if mode := o[oldModeProperty]; mode != "" {
		cfg.TLSServerMode = mode
		cfg.KeySet("tls.server.mode")
	}
	for _, name := range slices.Sorted(maps.Keys(o)) {
		if settings.Has(cfg, name) {
			if err := settings.Set(cfg, name, o[name]); err != nil {
				return fmt.Errorf("-D%w", err)
			}
		}
	}
	if cfg.TLSConfigFile == "" {
		return nil
	}
	report, err := conf.Load(cfg.TLSConfigFile, cfg)
	isDefault := cfg.TLSConfigFile == certs.DefaultConfigFile
	switch {
	case err == nil:
		warnAboutConfig(cfg.TLSConfigFile, report, warn)
	case isDefault && errors.Is(err, fs.ErrNotExist):
	case isDefault && errors.Is(err, fs.ErrPermission): // the default file may belong to another user's servers
		warn(err.Error())
	default:
		return fmt.Errorf("tls.config.file: %w", err)
	}
	return nil
}

// applyTLS completes a server's TLS configuration and warns about insecure settings.
func (p *process) applyTLS(cfg *certs.TLSConfig) error {
	err := p.java.applyTLS(cfg, p.warn)
	p.warnAll(cfg.Warnings())
	return err
}
