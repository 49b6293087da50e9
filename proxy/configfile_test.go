// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
)

// loadJSON loads text, in which ~ stands for a line break.
func loadJSON(t *testing.T, text string) (Config, LoadReport, error) {
	path := filepath.Join(t.TempDir(), "rmq-proxy.json")
	require.NoError(t, os.WriteFile(path, []byte(strings.ReplaceAll(text, "~", "\n")), 0o600))
	cfg := DefaultConfig()
	report, err := cfg.LoadFile(path)
	return cfg, report, err
}

func TestConfigErrorsNameTheLineAndHideSecrets(t *testing.T) {
	for text, want := range map[string]string{
		``:                                     ":1: the file is empty",
		`// nothing~`:                          ":1: the file is empty",
		`null`:                                 ":1: the file must begin with {",
		`{~"tlsKeyPassword":"hunter2",~}`:      ":2: remove the comma",
		`{~"tlsKeyPassword":"hunter2"~"a":1}`:  ":2: a comma or } is expected",
		`{~/*~*/"tlsKeyPassword":hunter2}`:     ":3: the value is not valid JSON",
		`{"tlsKeyPassword":"hunter2\q"}`:       ":1: the value is not valid JSON",
		`{"tlsKeyPassword":"hunter2}`:          ":1: the value is not valid JSON",
		`{"tlsKeyPassword" "hunter2"}`:         ":1: a colon is expected",
		`{"tlsKeyPassword":"hunter2"`:          ":1: a comma or } is expected",
		`{"tlsKeyPassword":"hunter2",`:         ":1: a key in quotes is expected",
		`{"a":1}~"authenticationEnabled":true`: ":2: there is text after the closing }",
		`{"innerClientAuthenticationCredentials":"{"accessKey":"a","secretKey":"hunter2"}"}`: ":1: a comma or } is expected",
		`{~"grpcServerPort":"many"}`:      ":2: grpcServerPort=many: not a whole number",
		`{"authenticationEnabled":"yes"}`: "authenticationEnabled=yes: must be true or false",
		`{"authenticationEnabled":null}`:  "must be true or false",
		`{~"authenticationEnable":true}`:  ":2: unknown key authenticationEnable, did you mean authenticationEnabled?",
		`{"AuthorizationEnabled":true}`:   "did you mean authorizationEnabled?",
		`{"brokerConfPath":"/b.conf"}`:    "did you mean brokerConfigPath?",
		`{"tls.server.mode":"enforcing"}`: "tls.server.mode has no effect in this file",
	} {
		_, _, err := loadJSON(t, text)
		require.ErrorContains(t, err, want, text)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestConfigSyntaxThatJavaAccepts(t *testing.T) {
	cfg, report, err := loadJSON(t, "\ufeff"+`/* ours */ {~// the port~'grpcServerPort': "18081", maxMessageSize: 1e3,
		"authenticationEnabled": 1, "authorizationEnabled": "Y", "authenticationWhitelist": null, "authorizationWhitelist": [],
		"tlsKeyPassword": "a//b/*c*/\"", "grpcThreadPoolNums": 4, "metricsExporterType": "DISABLE",
		"innerClientAuthenticationCredentials": {"accessKey": "inner", /* ! */ "secretKey": "a b}"}}`)
	require.NoError(t, err)
	require.Empty(t, report.Warnings)
	require.Equal(t, []string{"grpcThreadPoolNums"}, report.Ignored)
	keys, err := auth.InnerKeys(cfg.InnerClientCredentials)
	require.NoError(t, err)
	require.Equal(t, "a b}", keys.SecretKey)
	want := DefaultConfig()
	want.GrpcServerPort, want.MaxMessageSize, want.TLSKeyPassword = 18081, 1000, `a//b/*c*/"`
	want.AuthenticationEnabled, want.AuthorizationEnabled, want.InnerClientCredentials = true, true, cfg.InnerClientCredentials
	require.Equal(t, want, cfg)
}

func TestConfigWarnings(t *testing.T) {
	for text, want := range map[string]string{
		`{~"grpcServerPrt":1}`:                     ":2: unknown key grpcServerPrt, did you mean grpcServerPort?",
		`{"grpcTlsKeyPath":"k"}`:                   "grpcTlsKeyPath has no effect: it was renamed to tlsKeyPath",
		`{"tlsKeyPath":"k","tlsTestModeEnable":1}`: "no effect with tlsTestModeEnable=true",
		`{"metricCollectorMode":"on"}`:             "metricCollectorMode has no effect",
		`{"maxMessageSize":null}`:                  "the default is used",
		`{"grpcServerPort":1,"grpcServerPort":2}`:  "grpcServerPort is set again below",
		`{"authenticationEnable":false}`:           "did you mean authenticationEnabled?",
		`{"secretKey:hunter2":1}`:                  "unknown key ******",
		`{"aclEnable":true}`:                       "taken as enableACL=true",
		`{"enableAcl":true}`:                       "taken as enableACL=true",
	} {
		cfg, report, err := loadJSON(t, text)
		require.NoError(t, err, text)
		require.Len(t, report.Warnings, 1, text)
		require.Contains(t, report.Warnings[0], want)
		require.Equal(t, strings.Contains(want, "enableACL"), cfg.EnableACL, text)
	}
}
