// SPDX-License-Identifier: Apache-2.0

// manifest.go: config/tableManifest.json lists the replicated metadata files that this store has had, so that a start can
// distinguish a lost file from one that was never written. It also lists the lost files that a master has yet to restore
// from a slave (restore.go). Java has no such file.

package replication

import (
	"bufio"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/store/metadata"
)

// The names of the metadata files in the config directory that slaves replicate.
const (
	TopicsFile     = "topics.json"
	MappingsFile   = "topicQueueMapping.json"
	GroupsFile     = "subscriptionGroup.json"
	OffsetsFile    = "consumerOffset.json"
	ModesFile      = "messageRequestMode.json"
	AccountsFile   = "accounts.json"
	NamespacesFile = "namespaces.json"
)

// ProgressFile is the file in the config directory that has a feature's Progress.
type ProgressFile struct {
	Name        string
	Dispensable bool // a replica that has lost it may still be elected
}

type manifestContent struct {
	Lost    []string `json:"lost"`
	Written []string `json:"written"`
}

// Manifest records which metadata files this store has written and which it has lost (tableManifest.json).
type Manifest struct {
	*jsontable.Kept
	progress []ProgressFile

	mu      sync.Mutex
	content manifestContent // the file's content; its slices are replaced, never modified in place
}

// NewManifest returns an empty manifest that is saved in f. It is needed before the features are created.
func NewManifest(f *jsontable.File, progress ...ProgressFile) *Manifest {
	m := &Manifest{progress: progress}
	f.Dispensable = true
	m.Kept = jsontable.Keep(f, m.read, m.print)
	return m
}

func (m *Manifest) read(text []byte) error {
	var content manifestContent
	if err := fastjson.Unmarshal(text, &content); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.content = content
	return nil
}

func (m *Manifest) print(w *bufio.Writer) error {
	text, err := fastjson.MarshalPretty(m.get())
	if err == nil {
		_, err = w.Write(text)
	}
	return err
}

func (m *Manifest) get() manifestContent {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.content
}

func (m *Manifest) set(list *[]string, names []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.Equal(*list, names) {
		*list = names
		m.Changed()
	}
}

// Lost returns the lost metadata files that have not been restored from a slave yet.
func (m *Manifest) Lost() []string { return m.get().Lost }

func (m *Manifest) setLost(names []string) { m.set(&m.content.Lost, names) }

// exists reports whether a file or its backup has any content, or cannot be examined.
func (m *Manifest) exists(name string) bool {
	if name == OffsetsFile && m.exists(metadata.LightOffsetsFile) {
		return true
	}
	file := filepath.Join(filepath.Dir(m.Path), name)
	return slices.ContainsFunc([]string{file, file + jsontable.BackupSuffix}, func(path string) bool {
		info, err := m.FS.Stat(path)
		return !errors.Is(err, fs.ErrNotExist) && (err != nil || info.Size > 0)
	})
}

func (m *Manifest) selectFiles(keep func(name string) bool) []string {
	names := []string{TopicsFile, MappingsFile, GroupsFile, OffsetsFile, ModesFile, AccountsFile, NamespacesFile}
	for _, f := range m.progress {
		names = append(names, f.Name)
	}
	return slices.DeleteFunc(names, func(name string) bool { return !keep(name) })
}

// missing returns the metadata files that this store once had and has lost. A store with messages must have topic and
// group files, so their loss is detected even without the manifest. If topics.json is gone, any absent file counts.
func (m *Manifest) missing(hasMessages bool) []string {
	written, noTopics := m.get().Written, !m.exists(TopicsFile)
	return m.selectFiles(func(name string) bool {
		return (slices.Contains(written, name) || hasMessages && (noTopics || name == GroupsFile)) && !m.exists(name)
	})
}

// hasLostTables reports whether a metadata file is missing that is not dispensable.
func (m *Manifest) hasLostTables(hasMessages bool) bool {
	_ = m.Load() // the Broker reports the error when it loads its metadata
	return slices.ContainsFunc(m.missing(hasMessages), func(name string) bool {
		return !slices.Contains(m.progress, ProgressFile{Name: name, Dispensable: true})
	})
}

// forgetMissing removes missing files from the manifest, so that the next start does not report the same loss.
func (m *Manifest) forgetMissing() { m.set(&m.content.Written, m.selectFiles(m.exists)) }

// Update adds newly written metadata files to the manifest, and saves it if it has changed.
func (m *Manifest) Update() error {
	written := m.get().Written
	m.set(&m.content.Written, m.selectFiles(func(name string) bool { return slices.Contains(written, name) || m.exists(name) }))
	return m.Save()
}
