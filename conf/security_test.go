// SPDX-License-Identifier: Apache-2.0

package conf

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/settings"
)

type secureConfig struct {
	Name           string `conf:"brokerName"`
	ID             int64  `conf:"brokerId"`
	Root           string `conf:"storePathRootDir"`
	CleanRatio     int    `conf:"diskSpaceCleanForciblyRatio"`
	Authentication bool   `conf:"authenticationEnabled"`
	Authorization  bool   `conf:"authorizationEnabled"`
	DryRun         bool   `conf:"authenticationDryRun"`
	ACL            bool   `conf:"aclEnable"`
	HTTPSOnly      bool   `conf:"httpsOnly"`
	TLSMode        string `conf:"tls.server.mode"`
	KeyPassword    string `conf:"tls.server.keyPassword"`
	FirstUser      string `conf:"initAuthenticationUser"`
	Metrics        string `conf:"metricsCredentials"`
	RouteSecret    string `conf:"toSecretKey"`
}

func TestSecurityTypoStopsTheStart(t *testing.T) {
	for text, want := range map[string]string{
		"authenticationEnabled=yes":             ":1: authenticationEnabled=yes: must be true or false",
		"aclEnable=1":                           "aclEnable=1: must be true or false",
		"httpsOnly=ture":                        "httpsOnly=ture: must be true or false",
		"authorizationEnabled=":                 "authorizationEnabled=: must be true or false",
		"aclEnable=${ACL}":                      "must be true or false",
		"brokerId=0\nauthenticationEnable=true": ":2: unknown key authenticationEnable, did you mean authenticationEnabled?",
		"autheticationEnabled=true":             "did you mean authenticationEnabled?",
		"authEnabled=true":                      "did you mean authenticationEnabled?",
		"enableACL=true":                        "did you mean aclEnable?",
		"aclEnabel=true":                        "did you mean aclEnable?",
		"ACL_ENABLED=on":                        "did you mean aclEnable?",
		"authenticationEnabled=true\nauthorisationEnabled=true":     "did you mean authorizationEnabled?",
		"tlsServerMode=enforcing":                                   "did you mean tls.server.mode?",
		"metricsCredential=a:b":                                     "did you mean metricsCredentials?",
		"authenticationEnabled＝true":                                "authenticationEnabled must be followed by an ASCII =",
		"brokerName=aaclEnable=true":                                ":1: aclEnable is inside the value of another key",
		"storePathRootDir=D:\\\\data\\\nauthenticationEnabled=true": "authenticationEnabled is inside the value of another key",
	} {
		_, err := Load(mustWrite(t, text), &secureConfig{})
		require.ErrorContains(t, err, want, text)
	}
}

func TestArchiveTypoStopsTheStart(t *testing.T) {
	type config struct {
		URL   string `conf:"archiveUrl"`
		Hours int64  `conf:"archiveUnconsumedTime"`
	}
	for text, want := range map[string]string{
		"archiveURL=s3://bucket":    "did you mean archiveUrl? The server does not start with a misspelled archive setting",
		"archiveUnconsumeTime=720":  "did you mean archiveUnconsumedTime?",
		"archiveUnconsumedTime=30d": "archiveUnconsumedTime=30d: not a whole number",
	} {
		_, err := Load(mustWrite(t, text), &config{})
		require.ErrorContains(t, err, want, text)
	}
}

func TestATypoInStrictConfirmOffsetStopsTheStart(t *testing.T) {
	type config struct {
		Strict bool `conf:"strictConfirmOffset"`
	}
	for text, want := range map[string]string{
		"strictConfirmOfset=true":  "did you mean strictConfirmOffset? The server does not start with a misspelled durability setting",
		"strictConfirmOffset=ture": "must be true or false",
	} {
		_, err := Load(mustWrite(t, text), &config{})
		require.ErrorContains(t, err, want, text)
	}
}

func TestHarmlessSecurityTypoOnlyWarns(t *testing.T) {
	for _, text := range []string{
		"aclEnable=no", "enableAcl=false", "aclEnable=true\nenableAcl=true", "enableAcl=true\nauthenticationEnabled=true",
		"authenticationDryRun=yes", "authenticationType=local", "tlsEnable=true", "brokerId=0 # later: aclEnable=true",
		"sendLimits=topic:aclEnable=5", "tls.server.mode=permissive\ntls.server.mod=enforcing",
	} {
		report, err := Load(mustWrite(t, text), &secureConfig{})
		require.NoError(t, err, text)
		require.Equal(t, 1, len(report.Warnings)+len(report.Unknown), text)
	}
}

func TestBrokerSwitchInANameServerFileWarns(t *testing.T) {
	var names struct {
		Authentication bool `conf:"namesrvAuthenticationEnabled"`
	}
	report, err := Load(mustWrite(t, "authenticationEnabled=true"), &names)
	require.NoError(t, err)
	require.Len(t, report.Warnings, 1)
	require.Contains(t, report.Warnings[0], "a NameServer needs namesrvAuthenticationEnabled")
}

func TestSecretsAreNeverCorrected(t *testing.T) {
	user := func(password string) string { return `{"username":"root","password":"` + password + `"}` }
	for _, c := range []struct {
		key, written, want string
		warns              bool
	}{
		{key: "initAuthenticationUser", written: user("１２３！"), warns: true},
		{key: "initAuthenticationUser", written: user("a\u00a0b"), warns: true},
		{key: "initAuthenticationUser", written: user("Pa55} #1 word")},
		{key: "initAuthenticationUser", written: user("１ #2") + " # {root}", want: user("１ #2"), warns: true},
		{key: "initAuthenticationUser", written: "'" + user("１") + "'", want: user("１"), warns: true},
		{key: "metricsCredentials", written: "me:１２３！"},
		{key: "metricsCredentials", written: "me:Pa55 #1 word", warns: true},
		{key: "toSecretKey", written: `Pa55 #1 word"`},
	} {
		var cfg secureConfig
		report, err := Load(mustWrite(t, c.key+"="+c.written), &cfg)
		require.NoError(t, err, c.written)
		if c.want == "" {
			c.want = c.written
		}
		got, _ := settings.Get(&cfg, c.key)
		require.Equal(t, c.want, got)
		require.Equal(t, c.warns, len(report.Warnings) > 0, c.written)
	}
}

func TestAccountsWithFullWidthCharacters(t *testing.T) {
	const ascii = `{"username":"root", "password":"hunter2!"}`
	for written, c := range map[string]struct{ want, warning string }{
		`{"username"："root"， "password"："hunter2!"}`:                   {ascii, "not valid JSON as written"},
		"{\"username\":\"root\",\u00a0\"password\":\"hunter2!\"} # me": {ascii, "not valid JSON as written"},
		`{"username":"root", "password":"hunter2！"}`:                   {`{"username":"root", "password":"hunter2！"}`, "are used as written"},
	} {
		var cfg secureConfig
		report, err := Load(mustWrite(t, "initAuthenticationUser="+written), &cfg)
		require.NoError(t, err, written)
		require.Equal(t, c.want, cfg.FirstUser)
		require.Len(t, report.Warnings, 1, written)
		require.Contains(t, report.Warnings[0], c.warning)
		require.NotContains(t, report.Warnings[0], "hunter2")
	}
}

func TestNoMessageShowsASecret(t *testing.T) {
	for _, text := range []string{
		"tls.server.keyPassword＝hunter2",
		"tls.server.keyPassword：hunter2",
		"tls.server.keyPassword=\nhunter2",
		"tls.server.keyPassword=first\n  hunter2 rest",
		"initAuthenticationUser={\n\"username\":\"root\",\n\"password\":\n\"hunter2\"\n}",
		"brokerId=0 tls.server.keyPassword=hunter2",
		"brokerId=0 # the old password=hunter2",
		"brokerName=a\\\ninitAuthenticationUser={\"password\":\"hunter2\"}",
		"metricsCredentials=me:hunter2 # for Prometheus",
	} {
		report, err := Load(mustWrite(t, text), &secureConfig{})
		output := fmt.Sprint(report, err)
		require.NotEqual(t, fmt.Sprint(Report{}, error(nil)), output, "the mistake is reported: %s", text)
		require.NotContains(t, output, "hunter2", text)
	}
}

func TestDiskRatioAsAFraction(t *testing.T) {
	var cfg secureConfig
	path := mustWrite(t, "diskSpaceCleanForciblyRatio=0.85")
	report, err := Load(path, &cfg)
	require.NoError(t, err)
	require.Equal(t, 85, cfg.CleanRatio)
	require.Equal(t, []string{path + ":1: diskSpaceCleanForciblyRatio=0.85: taken as 85"}, report.Warnings)
	_, err = Load(mustWrite(t, "diskSpaceCleanForciblyRatio=8.5"), &cfg)
	require.ErrorContains(t, err, "not a whole number")
}
