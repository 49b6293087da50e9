// SPDX-License-Identifier: Apache-2.0

// bucket.go: the S3 bucket of the archive, with its faults and invariants.

package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/internal/testing/sim/check"
	"rocketd/internal/testing/sim/plan"
	"rocketd/store/archive"
	_ "rocketd/store/archive/zstd"
)

const (
	objectChanged check.Kind = "archive-object-changed"

	pathArchiveRead = "archive-read"
	bucketLatency   = 80 * time.Millisecond
	uploadTimeout   = 40 * time.Second
)

var errBucket = errors.New("503 Service Unavailable")

// outage is a way in which the bucket fails.
type outage int

const (
	failing       outage = iota
	hanging              // requests of all kinds
	hangingReads         // of objects only
	losingReplies        // an upload fails, and its object appears at once or later
	losingObjects        // half of the objects are missing until an operator restores them
	corrupting           // reads return a wrong byte
	outages
)

type bucket struct {
	objects   map[string][]byte
	active    [outages]int
	rand      *rand.Rand
	onUpload  func(*process) // runs during the next upload
	outsiders byte           // how many other Brokers have used it
}

// bucketClient implements archive.Objects for one process.
type bucketClient struct {
	*cluster
	process *process
	prefix  string
}

// request takes cluster.mu, which the caller releases, and returns when the server has the request.
func (b bucketClient) request(ctx context.Context, hangsIn outage) error {
	b.mu.Lock()
	b.sleep(upTo(b.bucket.rand, bucketLatency))
	for (b.bucket.active[hanging] > 0 || b.bucket.active[hangsIn] > 0) && ctx.Err() == nil {
		b.sleep(200 * time.Millisecond)
	}
	if b.bucket.active[failing] > 0 || !b.process.alive() {
		return errBucket
	}
	return ctx.Err()
}

func (b bucketClient) Put(ctx context.Context, name string, from io.ReaderAt, size int64) error {
	data, err := io.ReadAll(io.NewSectionReader(from, 0, size))
	if err != nil {
		return err
	}
	err = b.request(ctx, hanging)
	defer b.mu.Unlock()
	if err != nil {
		return err
	}
	key, interrupt := b.prefix+name, b.bucket.onUpload
	store := func() {
		if old, ok := b.bucket.objects[key]; ok && !bytes.Equal(old, data) {
			b.violate(objectChanged, "%s has overwritten %s with other bytes", b.process.host.name, key)
		}
		b.bucket.objects[key] = data
	}
	if interrupt == nil && b.bucket.active[losingReplies] == 0 {
		store()
		return nil
	}
	if delay := plan.Pick(b.bucket.rand, -1, 0, upTo(b.bucket.rand, 30*time.Second)); delay >= 0 {
		b.script(func() { b.sleep(delay); store() })
	}
	if b.bucket.onUpload = nil; interrupt != nil {
		interrupt(b.process)
	}
	return errBucket
}

// isLost reports whether an object is missing now.
func (b bucketClient) isLost(key string) bool {
	return b.bucket.active[losingObjects] > 0 && len(b.bucket.objects[key])%2 == 0 && archive.IsObjectName(path.Base(key))
}

func (b bucketClient) ReadAt(ctx context.Context, name string, p []byte, offset int64) error {
	err := b.request(ctx, hangingReads)
	defer b.mu.Unlock()
	data, ok := b.bucket.objects[b.prefix+name]
	switch {
	case err != nil:
		return err
	case !ok || b.isLost(b.prefix+name):
		return fs.ErrNotExist
	}
	if copy(p, data[offset:]); b.bucket.active[corrupting] > 0 {
		p[b.bucket.rand.IntN(len(p))]++
	}
	if archive.IsObjectName(name) {
		b.result.Paths[pathArchiveRead]++
	}
	return nil
}

func (b bucketClient) List(ctx context.Context, after string) (objects []archive.Info, err error) {
	err = b.request(ctx, hanging)
	defer b.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(b.bucket.objects)) {
		if name, ok := strings.CutPrefix(key, b.prefix); ok && err == nil && name > after && !b.isLost(key) {
			objects = append(objects, archive.Info{Name: name, Size: int64(len(b.bucket.objects[key]))})
		}
	}
	return objects, err
}

func (b bucketClient) Remove(ctx context.Context, name string) error {
	err := b.request(ctx, hanging)
	defer b.mu.Unlock()
	if archive.IsObjectName(name) && !hasExpired(name, time.Now()) {
		b.violate(objectChanged, "%s has deleted %s before its retention has ended", b.process.host.name, name)
	}
	if err == nil {
		delete(b.bucket.objects, b.prefix+name)
	}
	return err
}

// hasExpired reports whether the retention in an object's name has ended.
func hasExpired(name string, now time.Time) bool {
	parts := strings.Split(name, "-")
	lastMs, _ := strconv.ParseInt(parts[1], 10, 64)
	hours, _ := strconv.Atoi(parts[3][1:])
	return now.Sub(time.UnixMilli(lastMs)) >= time.Duration(hours)*time.Hour
}

// bucketOutage is not in the history, because it excuses nothing.
func (f *fault) bucketOutage() {
	kind := outage(f.rand.IntN(int(outages)))
	f.history.Notef("the bucket has an outage of kind %d", kind)
	f.bucket.active[kind]++
	f.sleep(f.duration * time.Duration(1+f.rand.IntN(3)))
	f.bucket.active[kind]--
	f.history.Notef("the bucket's outage of kind %d has ended", kind)
}

func (f *fault) uploadCrash() { f.skipped = !f.crashUploader(uploadTimeout) }

// crashUploader crashes the next Broker that uploads an object, and reports whether there was one.
func (f *fault) crashUploader(timeout time.Duration) bool {
	var uploader *host
	f.bucket.onUpload = func(p *process) {
		uploader = p.host
		uploader.crash(f.anyCrash(), "during an upload")
	}
	f.await(timeout, func() bool { return uploader != nil })
	if f.bucket.onUpload = nil; uploader != nil {
		uploader.downFor(f.duration)
	}
	return uploader != nil
}
