// SPDX-License-Identifier: Apache-2.0

package store

import (
	"io"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// mountPoint simulates a volume that is mounted over a directory after some operations. Files opened earlier are
// unaffected.
type mountPoint struct {
	under, volume *vfs.Mem
	uses          int // operations left before the mount
}

func (p *mountPoint) now() vfs.FS {
	p.uses--
	if p.uses >= 0 {
		return p.under
	}
	return p.volume
}

func (p *mountPoint) Open(name string, flag vfs.Flag) (vfs.File, error) {
	return p.now().Open(name, flag)
}
func (p *mountPoint) WriteFileAt(name string, b []byte, off int64) error {
	return p.now().WriteFileAt(name, b, off)
}
func (p *mountPoint) Remove(name string) error            { return p.now().Remove(name) }
func (p *mountPoint) Rename(from, to string) error        { return p.now().Rename(from, to) }
func (p *mountPoint) CopyMode(from, to string) error      { return p.now().CopyMode(from, to) }
func (p *mountPoint) List(dir string) ([]vfs.Info, error) { return p.now().List(dir) }
func (p *mountPoint) OpenDir(dir string) (vfs.Dir, error) { return p.now().OpenDir(dir) }
func (p *mountPoint) Stat(name string) (vfs.Info, error) {
	fsys := p.now()
	info, err := fsys.Stat(name)
	if fsys == p.volume {
		info.ID.Device++
	}
	return info, err
}
func (p *mountPoint) MkdirAll(dir string) error                 { return p.now().MkdirAll(dir) }
func (p *mountPoint) SyncDir(dir string) error                  { return p.now().SyncDir(dir) }
func (p *mountPoint) OpenVolume(dir string) (vfs.Volume, error) { return p.now().OpenVolume(dir) }
func (p *mountPoint) Lock(name string) (io.Closer, error)       { return p.now().Lock(name) }
func (p *mountPoint) Usage(dir string) (vfs.Usage, error)       { return p.now().Usage(dir) }

// A Broker starts before its volume is mounted, and the mount happens at any point of startup or later. The next start
// must find the volume's messages, and must not conclude that Java has used the store.
func TestAVolumeIsMountedOverANewStore(t *testing.T) {
	cfg := smallConfig("/store")
	disk := vfs.NewMem()
	s := newStore(t, disk, cfg)
	for i := range 100 {
		mustPut(t, s, newMessage("T", 0, strconv.Itoa(i)))
	}
	volumes := map[string]*vfs.Mem{"of a killed server": disk.Clone()}
	require.NoError(t, s.Close())
	volumes["of a stopped server"] = disk.Clone()
	s = newStore(t, disk, cfg)
	require.NoError(t, s.log.dropFirst(s.log.segments()[0]))
	require.NoError(t, s.Close())
	volumes["without the oldest file"] = disk

	for name, volume := range volumes {
		t.Run(name, func(t *testing.T) {
			for uses, mounted := 0, true; mounted; uses++ {
				p := &mountPoint{vfs.NewMem(), volume.Clone(), uses}
				if early, err := Open(cfg, newDeps(p)); err == nil {
					_, _ = early.Put(newMessage("T", 0, "early")) // may be rejected
					_ = early.Close()
				}
				mounted = p.uses < 0
				s, err := Open(cfg, newDeps(p.volume))
				require.NoError(t, err, "mounted after %d uses", uses)
				_, end, _ := s.QueueRange("T", 0)
				require.GreaterOrEqual(t, end, int64(100), "mounted after %d uses", uses)
				require.False(t, s.UsedByJava(), "mounted after %d uses", uses)
				require.NoError(t, s.Close())
			}
		})
	}
}
