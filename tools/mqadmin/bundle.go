// SPDX-License-Identifier: Apache-2.0

// bundle.go: `doctor --bundle` writes a support bundle for bug reports. missing.txt lists what could not be collected.

package mqadmin

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"rocketd/compat"
	"rocketd/compat/fastjson"
	"rocketd/internal/base/certs"
	"rocketd/internal/base/version"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
)

const maxBundledBytes = 8 << 20 // maximum size of one log tail or metrics dump in the support bundle

// bundle is a support bundle that is being written as a tar archive.
type bundle struct {
	archive  *tar.Writer
	at       time.Time
	missing  []string
	writeErr error
}

// add writes a file into the archive or, if err is not nil, records it as missing.
func (b *bundle) add(folder, name string, content []byte, err error) {
	name = filepath.ToSlash(filepath.Join("rocketd-doctor", folder, strings.NewReplacer("/", "_", `\`, "_", ":", "_").Replace(name)))
	if err != nil {
		b.missing = append(b.missing, name+": "+adminclient.ReasonOf(err)+"\n")
		return
	}
	if err = b.archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(content)), ModTime: b.at}); err == nil {
		_, err = b.archive.Write(content)
	}
	b.writeErr = cmp.Or(b.writeErr, err)
}

func (s *session) writeBundle(result diagnosis, cluster *doctor.Snapshot) error {
	file, err := os.OpenFile(result.Bundle, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	compressed := gzip.NewWriter(file)
	b := &bundle{archive: tar.NewWriter(compressed), at: cluster.At}
	findings, err := fastjson.MarshalPretty(result.Findings)
	b.add("", "findings.json", findings, err)
	b.add("", "version.txt", []byte("rocketd "+version.Text()+"\n"), nil)
	for _, addr := range s.Names {
		config, err := s.ConfigAt(addr, protocol.GetNamesrvConfig)
		b.add("namesrv", addr+".conf", withoutSecrets(config), err)
	}
	for _, broker := range cluster.Brokers {
		name := broker.Name + "-" + broker.Addr
		if b.add("brokers", name+".status", withoutSecrets(broker.Status), broker.Err); broker.Err != nil {
			continue
		}
		config, err := s.ConfigAt(broker.Addr, protocol.GetBrokerConfig)
		b.add("brokers", name+".conf", withoutSecrets(config), err)
		metrics, err := s.metricsOf(broker.Addr, config)
		b.add("brokers", name+".metrics", metrics, err)
	}
	folder := filepath.Join(s.setup.Env("HOME"), "logs", "rocketmqlogs")
	logs, err := os.ReadDir(folder)
	if err != nil {
		b.add("", "logs", nil, err)
	}
	for _, log := range logs {
		if log.Type().IsRegular() && strings.HasSuffix(log.Name(), ".log") {
			text, err := logTail(filepath.Join(folder, log.Name()))
			b.add("logs", log.Name(), text, err)
		}
	}
	b.add("", "missing.txt", []byte(strings.Join(b.missing, "")), nil)
	return errors.Join(b.writeErr, b.archive.Close(), compressed.Close(), file.Close())
}

// withoutSecrets formats a configuration with its secrets masked. Java servers return them in plain text.
func withoutSecrets(config map[string]string) (text []byte) {
	config = maps.Clone(config)
	doctor.Mask(config)
	for _, key := range slices.Sorted(maps.Keys(config)) {
		text = compat.AppendProperty(text, key, config[key])
	}
	return text
}

// logTail returns the end of a log file without the lines that may contain secrets. Java servers use the same directory
// and log their configuration.
func logTail(path string) (text []byte, err error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // the file was only read, so a Close error loses nothing
	_, seekErr := file.Seek(-maxBundledBytes, io.SeekEnd)
	end, err := io.ReadAll(io.LimitReader(file, maxBundledBytes))
	if seekErr == nil {
		_, end, _ = bytes.Cut(end, []byte("\n"))
	}
	for line := range strings.Lines(string(end)) {
		if doctor.MayHaveSecret(line) {
			line = "(a line that may have a secret is left out)\n"
		}
		text = append(text, line...)
	}
	return text, err
}

// metricsOf scrapes a Broker's metrics. It connects only to the Broker's own host, never to a host named in a response.
func (s *session) metricsOf(addr string, config map[string]string) ([]byte, error) {
	peer, err := s.client.Peer(s.Ctx, addr)
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(peer.RemoteAddr())
	localHost, _, _ := net.SplitHostPort(peer.LocalAddr())
	port, err := strconv.Atoi(config["metricsPromExporterPort"])
	switch kind := config["metricsExporterType"]; {
	case err == nil && kind != "PROM" && kind != "DISABLE" && host == localHost:
		host = "127.0.0.1"
	case err != nil || kind != "PROM":
		return nil, fmt.Errorf("metricsExporterType=%s: the metrics cannot be scraped from this host", kind)
	}
	scheme, transport := "http", &http.Transport{DialContext: s.setup.Dial, DisableKeepAlives: true}
	if strings.EqualFold(config["httpsOnly"], "true") {
		scheme = "https"
		if transport.TLSClientConfig, err = s.tlsConfig(); err != nil {
			return nil, err
		}
	}
	client := http.Client{
		Timeout: s.Timeout, Transport: transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Get(scheme + "://" + net.JoinHostPort(host, strconv.Itoa(port)) + "/metrics")
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }() // the body was only read, so a Close error loses nothing
	if resp.StatusCode != http.StatusOK {
		return nil, errors.New(resp.Status)
	}
	return io.ReadAll(io.LimitReader(resp.Body, maxBundledBytes))
}

// tlsConfig returns mqadmin's TLS configuration, or the default one if mqadmin does not use TLS.
func (s *session) tlsConfig() (*tls.Config, error) {
	client := s.setup.TLS
	if client == nil {
		defaults := certs.DefaultTLSConfig()
		defaults.UseTLS = true
		client = defaults.TLSClient(zerolog.Nop())
	}
	config, err := client.Config()
	return config.Clone(), err
}
