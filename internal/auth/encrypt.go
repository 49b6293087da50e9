// SPDX-License-Identifier: Apache-2.0

// encrypt.go: encrypts the passwords in accounts.json with the key in accounts.key, so that a copy of accounts.json
// alone does not reveal them. Passwords cannot be hashed, because the server needs them to verify signatures.

package auth

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"rocketd/internal/base/vfs"
)

const (
	keyBytes        = 32
	encryptedPrefix = "sealed:" // marks an encrypted password; any other value is plain text written by hand
)

type passwordCipher struct {
	fsys vfs.FS
	path string
	aead cipher.AEAD
}

// loadKey reads the key file. With mayCreate, it generates the key if there is none.
func (s *passwordCipher) loadKey(mayCreate bool) error {
	if s.aead != nil {
		return nil
	}
	key, err := vfs.ReadFile(s.fsys, s.path)
	// Treat an empty key file as missing: a crash or a full disk can leave one behind.
	if mayCreate && (errors.Is(err, fs.ErrNotExist) || err == nil && len(key) == 0) {
		key, err = s.createKey()
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s is missing, so the passwords cannot be decrypted: restore it, or delete accounts.json and create the users again", s.path)
	case err != nil:
		return err
	case len(key) != keyBytes:
		return fmt.Errorf("%s is not a valid key file: it has %d bytes instead of %d", s.path, len(key), keyBytes)
	}
	block, err := aes.NewCipher(key)
	if err == nil {
		s.aead, err = cipher.NewGCM(block)
	}
	return err
}

func (s *passwordCipher) createKey() ([]byte, error) {
	key := make([]byte, keyBytes)
	_, _ = rand.Read(key) // never fails
	dir := filepath.Dir(s.path)
	if err := vfs.MkdirAllSync(s.fsys, dir); err != nil {
		return nil, err
	}
	f, err := s.fsys.Open(s.path, vfs.Private)
	if err != nil {
		return nil, err
	}
	if _, err = f.WriteAt(key, 0); err == nil {
		err = f.Sync()
	}
	return key, errors.Join(err, f.Close(), s.fsys.SyncDir(dir))
}

func (s *passwordCipher) encrypt(password string) (string, error) {
	if err := s.loadKey(true); err != nil {
		return "", err
	}
	nonce := make([]byte, s.aead.NonceSize())
	_, _ = rand.Read(nonce) // never fails
	return encryptedPrefix + base64.StdEncoding.EncodeToString(s.aead.Seal(nonce, nonce, []byte(password), nil)), nil
}

func (s *passwordCipher) decrypt(text string) (string, error) {
	text, ok := strings.CutPrefix(text, encryptedPrefix)
	if !ok {
		return text, nil
	}
	if err := s.loadKey(false); err != nil {
		return "", err
	}
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(b) < s.aead.NonceSize() {
		return "", errors.New("an encrypted password is corrupt")
	}
	password, err := s.aead.Open(nil, b[:s.aead.NonceSize()], b[s.aead.NonceSize():], nil)
	if err != nil {
		return "", fmt.Errorf("failed to decrypt a password: it was not encrypted with the key in %s", s.path)
	}
	return string(password), nil
}
