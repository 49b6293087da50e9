// SPDX-License-Identifier: Apache-2.0

// edit.go: admin operations that edit the ACL files and preserve their comments. Java: PlainPermissionManager.

package plain

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

// Put updates an account in the ACL file that defines it, or adds a new account to plain_acl.yml.
func (f *Files) Put(h *protocol.PlainAccountHeader) error {
	if reason := validateAccount(h); reason != "" {
		return errors.New(reason)
	}
	return f.edit(func(rules *Rules, path string, root *yaml.Node) bool {
		if path != cmp.Or(rules.Account(h.AccessKey), &Account{file: f.Main}).file {
			return false
		}
		accounts := items(get(root, keyAccounts))
		at := slices.IndexFunc(accounts, named(h.AccessKey))
		if at < 0 {
			at, accounts = len(accounts), append(accounts, &yaml.Node{Kind: yaml.MappingNode})
		}
		fill(accounts[at], h)
		set(root, keyAccounts, list(accounts...))
		return true
	}, nil)
}

func validateAccount(h *protocol.PlainAccountHeader) string {
	if tooShort(h.AccessKey) || tooShort(h.SecretKey) {
		return "The accessKey=" + h.AccessKey + " and secretKey=" + protocol.HiddenPassword + " cannot be null and length should longer than 6"
	}
	for _, entries := range []*string{h.TopicPerms, h.GroupPerms} {
		if entries == nil {
			continue
		}
		for _, entry := range splitList(*entries) {
			_, perm, ok := cutEntry(entry)
			if !ok {
				return "Parse Resource format error for " + entry + ".\nThe expected resource format is 'Res=Perm'. For example: topicA=SUB"
			}
			if _, known := parsePerm(perm); !known {
				return "Parse resource permission error for " + entry + ".\nThe expected permissions are 'SUB' or 'PUB' or 'SUB|PUB' or 'PUB|SUB'."
			}
		}
	}
	return ""
}

func named(accessKey string) func(account *yaml.Node) bool {
	return func(account *yaml.Node) bool { return asJavaReads(get(account, keyAccess)) == accessKey }
}

func fill(account *yaml.Node, h *protocol.PlainAccountHeader) {
	set(account, keyAccess, quoted(h.AccessKey))
	set(account, keySecret, quoted(h.SecretKey))
	if h.WhiteRemoteAddress != nil {
		set(account, keyWhite, quoted(*h.WhiteRemoteAddress))
	}
	set(account, keyAdmin, bare(h.Admin))
	if h.DefaultTopicPerm != "" {
		set(account, keyTopicDefault, quoted(h.DefaultTopicPerm))
	}
	if h.DefaultGroupPerm != "" {
		set(account, keyGroupDefault, quoted(h.DefaultGroupPerm))
	}
	if h.TopicPerms != nil {
		set(account, keyTopics, quotedList(splitList(*h.TopicPerms)))
	}
	if h.GroupPerms != nil {
		set(account, keyGroups, quotedList(splitList(*h.GroupPerms)))
	}
}

// Delete removes an account from all files, so that a duplicate definition does not take effect instead.
func (f *Files) Delete(accessKey string) error {
	unknown := "The accesskey[" + accessKey + "] corresponding to accessConfig has been deleted failed."
	return f.edit(func(_ *Rules, _ string, root *yaml.Node) bool {
		accounts := items(get(root, keyAccounts))
		rest := slices.DeleteFunc(accounts, named(accessKey))
		set(root, keyAccounts, list(rest...))
		return len(rest) < len(accounts)
	}, errors.New(unknown))
}

// SetWhite replaces the global IP whitelist in one of the loaded ACL files. It never writes any other path.
func (f *Files) SetWhite(h *protocol.WhiteAddrsHeader) error {
	unknown := "The globalWhiteAddresses[" + h.GlobalWhiteAddrs + "] has been updated failed."
	return f.edit(func(_ *Rules, path string, root *yaml.Node) bool {
		set(root, keyGlobalWhite, quotedList(splitList(h.GlobalWhiteAddrs)))
		return path == filepath.Clean(cmp.Or(h.File, f.Main))
	}, errors.New(unknown))
}

// edit calls change for each file and saves those for which it returns true. If there are none, it returns errNoMatch.
func (f *Files) edit(change func(rules *Rules, path string, root *yaml.Node) (keep bool), errNoMatch error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	sources, err := f.read()
	if err != nil {
		return err
	}
	rules, err := parse(sources)
	if err != nil {
		return err
	}
	var changed []source
	for i, s := range sources {
		tree, _ := parseTree([]byte(s.text)) // already parsed successfully above
		if !change(rules, s.path, tree.Content[0]) {
			continue
		}
		if sources[i].text, err = f.encode(tree, rules.Versions[s.path].Counter+1); err != nil {
			return err
		}
		changed = append(changed, sources[i])
	}
	if len(changed) == 0 {
		return errNoMatch
	}
	if _, err := parse(sources); err != nil { // never write files that would fail to load at the next start
		return err
	}
	for _, s := range slices.Backward(changed) { // write the file with the highest precedence last
		if err := f.write(s); err != nil {
			return err
		}
	}
	return f.apply(sources)
}

func (f *Files) encode(tree *yaml.Node, counter int64) (string, error) {
	version := &yaml.Node{Kind: yaml.MappingNode}
	set(version, "counter", bare(counter))
	set(version, "timestamp", bare(f.Clock.Now().UnixMilli()))
	set(tree.Content[0], keyVersion, list(version))
	var text strings.Builder
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(tree), encoder.Close()); err != nil {
		return "", err
	}
	if text.Len() > maxFileBytes {
		return "", fmt.Errorf("the ACL file would exceed the limit of %d bytes", maxFileBytes)
	}
	return text.String(), nil
}

// write saves a file and preserves its mode. A new file is accessible only by its owner.
func (f *Files) write(s source) error {
	if exists, _ := vfs.Exists(f.FS, s.path); !exists { // if the check fails, the calls below report the same error
		if err := vfs.MkdirAllSync(f.FS, filepath.Dir(s.path)); err != nil {
			return err
		}
		file, err := f.FS.Open(s.path, vfs.Private)
		if err != nil {
			return err
		}
		_ = file.Close() // the file is still empty, so a Close error loses nothing
	}
	return vfs.Edit(f.FS, s.path, func([]byte) []byte { return []byte(s.text) })
}
