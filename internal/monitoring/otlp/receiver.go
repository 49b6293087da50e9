// SPDX-License-Identifier: Apache-2.0

// receiver.go: the export destinations: the collector at metricsGrpcExporterTarget, or the log.

package otlp

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/rs/zerolog"
	service "go.opentelemetry.io/proto/otlp/collector/metrics/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/protobuf/encoding/protojson"
)

type receiver struct {
	addr    string
	options []grpc.DialOption
	headers map[string]string
}

// errTarget reports an invalid collector address. It omits the address, which may contain a password.
var errTarget = errors.New("metricsGrpcExporterTarget must be http://host:port, or with TLS https://host:port or host:port")

// parseCollectorTarget parses the collector address as Java does: only "http://" disables TLS, the default ports are 80 and 443,
// and a path is ignored.
func parseCollectorTarget(target string) (receiver, error) {
	if !strings.Contains(target, "://") {
		target = "https://" + target
	}
	u, err := url.Parse(target)
	if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
		return receiver{}, errTarget
	}
	port, security := cmp.Or(u.Port(), "443"), credentials.NewTLS(nil)
	if u.Scheme == "http" {
		port, security = cmp.Or(u.Port(), "80"), insecure.NewCredentials()
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return receiver{}, errTarget
	}
	return receiver{addr: net.JoinHostPort(u.Hostname(), port), options: []grpc.DialOption{
		grpc.WithTransportCredentials(security), grpc.WithNoProxy(), grpc.WithDefaultCallOptions(grpc.UseCompressor(gzip.Name)),
	}}, nil
}

// headers parses metricsGrpcExporterHeader. Like Java it skips malformed entries; it logs only their index, because
// values are secret.
func headers(list string, log zerolog.Logger) map[string]string {
	form := regexp.MustCompile(`^ *([\w.-]+) *: *([!-~][ -~]*?) *$`)
	found := map[string]string{}
	for i, pair := range strings.Split(list, ",") {
		if parts := form.FindStringSubmatch(pair); parts != nil {
			found[parts[1]] = parts[2]
		} else if pair != "" {
			log.Warn().Int("entry", i+1).Msg("ignoring an entry of metricsGrpcExporterHeader that is not name:value in ASCII")
		}
	}
	return found
}

// logReceiver logs each export request as a line of OTLP JSON. The SDK has no exporter for that format, so an
// interceptor replaces the gRPC call and no connection is ever made.
func logReceiver(log zerolog.Logger) receiver {
	write := func(_ context.Context, _ string, req, _ any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
		export, _ := req.(*service.ExportMetricsServiceRequest)
		for _, metrics := range export.GetResourceMetrics() {
			line, err := protojson.MarshalOptions{UseEnumNumbers: true}.Marshal(metrics)
			if err != nil {
				return err
			}
			log.Info().Msg(string(line))
		}
		return nil
	}
	return receiver{addr: "log", options: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(write)}}
}
