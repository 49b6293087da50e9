// SPDX-License-Identifier: Apache-2.0

// Package s3 stores archive objects in an S3 bucket. It uses only the requests that Alibaba Cloud OSS, Tencent Cloud COS and
// Huawei Cloud OBS also accept: a PUT with a length and Content-MD5, a GET of a range, version 1 of LIST, and a DELETE of one
// object. Only the rocketd command links it, so that the Broker's other users do not depend on its modules.
package s3

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"golang.org/x/time/rate"

	"rocketd/store/archive"
)

const (
	// stallTimeout ends a request that has made no progress. An upload can take any time in total.
	stallTimeout    = time.Minute
	idleConnections = 32
	// attempts covers a stale connection and a single 503. The archive retries everything else.
	attempts = 2

	defaultRegion = "us-east-1"
)

// DialFunc opens the connections to the server.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

type bucket struct {
	client       minio.Core
	name, prefix string
	clock        clockwork.Clock
	limiter      *rate.Limiter // nil without a limit
}

// Open checks the configuration, and does no I/O. dial may be nil. No error contains a credential.
func Open(cfg archive.Bucket, dial DialFunc) (archive.Objects, error) {
	endpoint, err := parseEndpoint(cfg.Endpoint)
	if err != nil {
		return nil, err
	}
	if err := s3utils.CheckValidBucketName(cfg.Name); err != nil {
		return nil, fmt.Errorf("archiveUrl: %w", err)
	}
	if strings.HasPrefix(endpoint.Host, cfg.Name+".") && !cfg.PathStyle {
		return nil, fmt.Errorf("objectStoreEndpoint=%s: the host must not begin with the bucket's name, or set objectStorePathStyle=true", cfg.Endpoint)
	}
	transport, err := minio.DefaultTransport(endpoint.Scheme == "https")
	if err != nil {
		return nil, fmt.Errorf("objectStoreEndpoint: %w", err)
	}
	if transport.MaxIdleConnsPerHost = idleConnections; dial != nil {
		transport.DialContext = dial
	}
	options := &minio.Options{Secure: endpoint.Scheme == "https", Transport: listingCheck{transport}, Region: region(cfg, endpoint),
		MaxRetries: attempts, BucketLookup: minio.BucketLookupDNS}
	if cfg.PathStyle || net.ParseIP(endpoint.Hostname()) != nil || endpoint.Hostname() == "localhost" {
		options.BucketLookup = minio.BucketLookupPath
	}
	if options.Creds, err = findCredentials(cfg, transport); err != nil {
		return nil, err
	}
	client, err := minio.NewCore(endpoint.Host, options)
	if err != nil {
		return nil, fmt.Errorf("objectStoreEndpoint=%s: %w", cfg.Endpoint, err)
	}
	client.SetS3EnableDualstack(false) // connect to the configured kind of endpoint, which a firewall or a VPC endpoint may require
	if err := keepRegion(client.Client, cfg.Name, options.Region); err != nil {
		return nil, err
	}
	b := &bucket{client: *client, name: cfg.Name, prefix: cfg.Prefix, clock: clockwork.NewRealClock()}
	if cfg.BytesPerSecond > 0 {
		b.limiter = rate.NewLimiter(rate.Limit(cfg.BytesPerSecond), int(min(cfg.BytesPerSecond, 64<<10)))
	}
	return b, nil
}

func parseEndpoint(text string) (*url.URL, error) {
	if text == "" {
		return nil, errors.New("objectStoreEndpoint is not set: an archiveUrl in S3 needs the server's URL, such as https://s3.eu-central-1.amazonaws.com")
	}
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return nil, errors.New("objectStoreEndpoint must have the form https://host[:port] or http://host[:port], without credentials or a path")
	}
	return u, nil
}

// region is never empty, because the client would then send GetBucketLocation.
func region(cfg archive.Bucket, endpoint *url.URL) string {
	if cfg.Region != "" {
		return cfg.Region
	}
	if region := s3utils.GetRegionFromURL(*endpoint); region != "" {
		return region
	}
	return defaultRegion
}

// findCredentials does not read AWS's configuration files, which can name a program to run.
func findCredentials(cfg archive.Bucket, transport http.RoundTripper) (*credentials.Credentials, error) {
	switch {
	case (cfg.AccessKey == "") != (cfg.SecretKey == ""):
		return nil, errors.New("objectStoreAccessKey and objectStoreSecretKey must be set together")
	case cfg.AccessKey != "" && cfg.InstanceRole:
		return nil, errors.New("objectStoreInstanceRole=true cannot be used with objectStoreAccessKey")
	case cfg.AccessKey != "":
		return credentials.New(&rotatingKeys{cfg}), nil
	case cfg.SessionToken != "":
		return nil, errors.New("objectStoreSessionToken needs objectStoreAccessKey and objectStoreSecretKey")
	case cfg.InstanceRole:
		return credentials.New(&credentials.IAM{Client: &http.Client{Transport: transport, Timeout: 10 * time.Second}}), nil
	}
	if env, err := new(credentials.EnvAWS).RetrieveWithCredContext(nil); err == nil && !env.SignerType.IsAnonymous() {
		trim := strings.TrimSpace // a Secret that was made from a file ends with a line break
		return credentials.NewStaticV4(trim(env.AccessKeyID), trim(env.SecretAccessKey), trim(env.SessionToken)), nil
	}
	return nil, errors.New("archiveUrl is in S3, but there are no credentials: set objectStoreAccessKey and objectStoreSecretKey, " +
		"the environment variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or objectStoreInstanceRole=true")
}

// rotatingKeys reloads the configured keys for each request. The client serializes its calls.
type rotatingKeys struct{ cfg archive.Bucket }

func (k *rotatingKeys) IsExpired() bool { return true }

func (k *rotatingKeys) Retrieve() (credentials.Value, error) {
	if k.cfg.ReloadKeys != nil {
		k.cfg.ReloadKeys(&k.cfg)
	}
	return credentials.Value{
		AccessKeyID: k.cfg.AccessKey, SecretAccessKey: k.cfg.SecretKey, SessionToken: k.cfg.SessionToken, SignerType: credentials.SignatureV4,
	}, nil
}

func (k *rotatingKeys) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return k.Retrieve()
}

// watch returns a context that ends when progress has not been called for stallTimeout.
func (b *bucket) watch(ctx context.Context) (watched context.Context, progress, stop func()) {
	watched, cancel := context.WithCancelCause(ctx)
	timer := b.clock.AfterFunc(stallTimeout, func() { cancel(fmt.Errorf("no progress for %v", stallTimeout)) })
	return watched, func() { timer.Reset(stallTimeout) }, func() { timer.Stop(); cancel(nil) }
}

// body paces an upload. The client seeks to its start for a retry.
type body struct {
	io.ReadSeeker
	ctx      context.Context
	limiter  *rate.Limiter
	progress func()
}

func (r body) Read(p []byte) (int, error) {
	if r.progress(); r.limiter != nil {
		p = p[:min(len(p), r.limiter.Burst())]
		if err := r.limiter.WaitN(r.ctx, len(p)); err != nil {
			return 0, err
		}
	}
	return r.ReadSeeker.Read(p)
}

func (b *bucket) Put(ctx context.Context, name string, from io.ReaderAt, size int64) error {
	digest := md5.New()
	if _, err := io.Copy(digest, io.NewSectionReader(from, 0, size)); err != nil {
		return err
	}
	ctx, progress, stop := b.watch(ctx)
	defer stop()
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, body{io.NewSectionReader(from, 0, size), ctx, b.limiter, progress}, size,
		base64.StdEncoding.EncodeToString(digest.Sum(nil)), "", minio.PutObjectOptions{DisableContentSha256: true})
	return explain(ctx, err)
}

func (b *bucket) ReadAt(ctx context.Context, name string, p []byte, offset int64) error {
	var options minio.GetObjectOptions
	if err := options.SetRange(offset, offset+int64(len(p))-1); err != nil {
		return err
	}
	ctx, _, stop := b.watch(ctx)
	defer stop()
	content, _, _, err := b.client.GetObject(ctx, b.name, b.prefix+name, options)
	if err != nil {
		return explain(ctx, err)
	}
	defer func() { _ = content.Close() }() // the content has a checksum
	_, err = io.ReadFull(content, p)
	return explain(ctx, err)
}

func (b *bucket) List(ctx context.Context, after string) (objects []archive.Info, err error) {
	ctx, progress, stop := b.watch(ctx)
	defer stop()
	options := minio.ListObjectsOptions{Prefix: b.prefix, UseV1: true, MaxKeys: 1000} // Recursive would send an empty delimiter, which some servers reject
	if after != "" {
		options.StartAfter = b.prefix + after
	}
	for info := range b.client.ListObjectsIter(ctx, b.name, options) {
		if progress(); info.Err != nil {
			return nil, explain(ctx, info.Err)
		}
		objects = append(objects, archive.Info{Name: strings.TrimPrefix(info.Key, b.prefix), Size: info.Size})
	}
	return objects, context.Cause(ctx) // the client ends a cancelled listing as if it were complete
}

func (b *bucket) Remove(ctx context.Context, name string) error {
	if err := explain(ctx, b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// explain reduces a server's error to its code, because the message can repeat the AccessKey or the session token.
func explain(ctx context.Context, err error) error {
	response, rejected := errors.AsType[minio.ErrorResponse](err)
	switch {
	case err == nil:
		return nil
	case !rejected && ctx.Err() != nil:
		return context.Cause(ctx)
	case !rejected:
		return err
	case response.Code == minio.NoSuchKey:
		return fs.ErrNotExist
	case response.Code == "InvalidObjectState":
		return archive.ErrCold
	}
	hint := map[string]string{
		"InvalidAccessKeyId":           "; check objectStoreAccessKey",
		"SignatureDoesNotMatch":        "; check objectStoreSecretKey and objectStoreRegion",
		"AuthorizationHeaderMalformed": "; check objectStoreRegion",
		"PermanentRedirect":            "; check objectStoreEndpoint and objectStoreRegion",
		"NoSuchBucket":                 "; create the bucket, or check archiveUrl and objectStorePathStyle",
		"AccessDenied":                 "; the credentials need permission to list the bucket, and to get, put and delete its objects",
		"ExpiredToken":                 "; renew the temporary credentials",
		"RequestTimeTooSkewed":         "; check the system clock",
	}[response.Code]
	return fmt.Errorf("S3 responded with status %d, %.64q%s", response.StatusCode, response.Code, hint)
}
