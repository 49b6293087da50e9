// SPDX-License-Identifier: Apache-2.0

package certs

import (
	"bytes"
	"crypto/tls"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// password decrypts the keys in testdata, which were generated with OpenSSL.
const password = "пароль-1"

func read(t testing.TB, name string) []byte {
	text, err := os.ReadFile(filepath.Join("testdata", name))
	require.NoError(t, err)
	return text
}

func TestKeysInAllFormats(t *testing.T) {
	files, err := filepath.Glob("testdata/*.pem")
	require.NoError(t, err)
	for _, file := range files {
		name := filepath.Base(file)
		if name == "cert.pem" {
			continue
		}
		text, with := read(t, name), Setting{"tls.server.keyPassword", ""}
		if bytes.Contains(text, []byte("ENCRYPTED")) {
			_, err := decodeKey(text, with)
			require.EqualError(t, err, "the key is encrypted: tls.server.keyPassword is needed", name)
			with.Value = "Пароль-1"
			_, err = decodeKey(text, with)
			require.ErrorContains(t, err, "the key cannot be decrypted with tls.server.keyPassword", name)
			with.Value = password
		}
		key, err := decodeKey(text, with)
		require.NoError(t, err, name)
		_, err = tls.X509KeyPair(read(t, "cert.pem"), key)
		require.NoError(t, err, name)
	}
}

func TestUnusableKeysAreRejected(t *testing.T) {
	_, err := decodeKey(read(t, "plain.pem"), Setting{"tls.server.keyPassword", "x"})
	require.EqualError(t, err, "the key is not encrypted, but tls.server.keyPassword is set")
	_, err = decodeKey(read(t, "cert.pem"), Setting{})
	require.EqualError(t, err, "the file contains no private key in PEM format")
}

// FuzzKey checks that a corrupt key file never causes a panic.
func FuzzKey(f *testing.F) {
	for _, name := range []string{"pbe-des3.pem", "pbe-rc4.pem", "pbes2-aes256.pem", "pbes2-des3-sha1.pem", "pkcs1-aes256.pem"} {
		f.Add(string(read(f, name)))
	}
	f.Fuzz(func(_ *testing.T, text string) {
		_, _ = decodeKey([]byte(text), Setting{"password", password})
	})
}
