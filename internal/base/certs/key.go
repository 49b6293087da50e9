// SPDX-License-Identifier: Apache-2.0

// key.go: loads private keys, including the password-protected formats that OpenSSL and Java write.

package certs

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/rc4"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"hash"
	"strings"
	"unicode/utf16"
)

// decodeKey finds the private key in text, decrypts it if necessary, and returns it as unencrypted PEM.
func decodeKey(text []byte, password Setting) ([]byte, error) {
	var block *pem.Block
	for rest := text; ; {
		if block, rest = pem.Decode(rest); block == nil {
			return nil, errors.New("the file contains no private key in PEM format")
		}
		if strings.HasSuffix(block.Type, "PRIVATE KEY") { // skip parameters and certificates
			break
		}
	}
	legacy := x509.IsEncryptedPEMBlock(block) //nolint:staticcheck // "insecure by design", and still in use
	switch {
	case !legacy && block.Type != "ENCRYPTED PRIVATE KEY":
		if password.Value != "" {
			return nil, fmt.Errorf("the key is not encrypted, but %s is set", password.Key)
		}
	case password.Value == "":
		return nil, fmt.Errorf("the key is encrypted: %s is needed", password.Key)
	default:
		open := decrypt
		if legacy {
			open = func([]byte, string) ([]byte, error) { return x509.DecryptPEMBlock(block, []byte(password.Value)) } //nolint:staticcheck // as above
		}
		der, err := open(block.Bytes, password.Value)
		if err != nil {
			return nil, fmt.Errorf("the key cannot be decrypted with %s: %w", password.Key, err)
		}
		block = &pem.Block{Type: strings.TrimPrefix(block.Type, "ENCRYPTED "), Bytes: der}
	}
	return pem.EncodeToMemory(block), nil
}

// maxRounds limits the key derivation work that a corrupt file can cause.
const maxRounds = 1 << 20

var errUnsupportedEncryption = errors.New("unsupported key encryption: convert the key with openssl pkcs8 -topk8 -v2 aes-256-cbc")

// decrypt decrypts a PKCS #8 EncryptedPrivateKeyInfo (RFC 5958).
func decrypt(der []byte, password string) ([]byte, error) {
	var encrypted struct {
		With pkix.AlgorithmIdentifier
		Data []byte
	}
	if _, err := asn1.Unmarshal(der, &encrypted); err != nil {
		return nil, err
	}
	var plain []byte
	var err error
	switch scheme := encrypted.With.Algorithm.String(); scheme {
	case "1.2.840.113549.1.5.13":
		plain, err = decryptPBES2(encrypted.With.Parameters.FullBytes, password, encrypted.Data)
	case "1.2.840.113549.1.5.3":
		plain, err = decryptPBES1(encrypted.With.Parameters.FullBytes, password, encrypted.Data)
	default:
		plain, err = decryptPKCS12(scheme, encrypted.With.Parameters.FullBytes, password, encrypted.Data)
	}
	if err != nil {
		return nil, err
	}
	if _, err := x509.ParsePKCS8PrivateKey(plain); err != nil {
		return nil, errors.New("wrong password")
	}
	return plain, nil
}

// decryptPBES2 decrypts PBES2 (RFC 8018), the current default of OpenSSL and Java.
func decryptPBES2(parameters []byte, password string, data []byte) ([]byte, error) {
	var p struct {
		Derive struct {
			Algorithm asn1.ObjectIdentifier
			With      struct {
				Salt      []byte
				Rounds    int
				KeyLength int                      `asn1:"optional"`
				Hash      pkix.AlgorithmIdentifier `asn1:"optional"`
			}
		}
		Cipher struct {
			Algorithm asn1.ObjectIdentifier
			IV        []byte
		}
	}
	if _, err := asn1.Unmarshal(parameters, &p); err != nil {
		return nil, errUnsupportedEncryption
	}
	hashes := map[string]func() hash.Hash{
		"": sha1.New, "1.2.840.113549.2.7": sha1.New, "1.2.840.113549.2.9": sha256.New, "1.2.840.113549.2.10": sha512.New384, "1.2.840.113549.2.11": sha512.New,
	}
	ciphers := map[string]struct {
		keyBytes int
		open     func(key []byte) (cipher.Block, error)
	}{
		"2.16.840.1.101.3.4.1.2": {16, aes.NewCipher}, "2.16.840.1.101.3.4.1.22": {24, aes.NewCipher}, "2.16.840.1.101.3.4.1.42": {32, aes.NewCipher},
		"1.2.840.113549.3.7": {24, des.NewTripleDESCipher},
	}
	h, c, params := hashes[p.Derive.With.Hash.Algorithm.String()], ciphers[p.Cipher.Algorithm.String()], p.Derive.With
	if p.Derive.Algorithm.String() != "1.2.840.113549.1.5.12" || h == nil || c.open == nil || params.Rounds < 1 || params.Rounds > maxRounds {
		return nil, errUnsupportedEncryption
	}
	key, err := pbkdf2.Key(h, password, params.Salt, params.Rounds, c.keyBytes)
	if err != nil {
		return nil, err
	}
	block, err := c.open(key)
	if err != nil {
		return nil, err
	}
	return decryptBlocks(block, p.Cipher.IV, data)
}

type pbeParams struct {
	Salt   []byte
	Rounds int
}

// decryptPBES1 decrypts PBE-MD5-DES, the default of OpenSSL before 1.1 (RFC 8018, section 6.1).
func decryptPBES1(parameters []byte, password string, data []byte) ([]byte, error) {
	var params pbeParams
	if _, err := asn1.Unmarshal(parameters, &params); err != nil || params.Rounds < 1 || params.Rounds > maxRounds {
		return nil, errUnsupportedEncryption
	}
	derived := md5.Sum(append([]byte(password), params.Salt...))
	for range params.Rounds - 1 {
		derived = md5.Sum(derived[:])
	}
	block, err := des.NewCipher(derived[:des.BlockSize])
	if err != nil {
		return nil, err
	}
	return decryptBlocks(block, derived[des.BlockSize:], data)
}

// decryptPKCS12 decrypts the PKCS #12 schemes (RFC 7292, appendix B and C) used in Apache RocketMQ's TLS guide.
func decryptPKCS12(scheme string, parameters []byte, password string, data []byte) ([]byte, error) {
	var params pbeParams
	if _, err := asn1.Unmarshal(parameters, &params); err != nil || len(params.Salt) == 0 || params.Rounds < 1 || params.Rounds > maxRounds {
		return nil, errUnsupportedEncryption
	}
	derive := func(purpose byte, size int) []byte {
		return derivePKCS12(password, params.Salt, params.Rounds, purpose, size)
	}
	switch scheme {
	case "1.2.840.113549.1.12.1.1": // 128-bit RC4
		stream, err := rc4.NewCipher(derive(1, 16))
		if err != nil {
			return nil, err
		}
		plain := make([]byte, len(data))
		stream.XORKeyStream(plain, data)
		return plain, nil
	case "1.2.840.113549.1.12.1.3": // three-key Triple DES
		block, err := des.NewTripleDESCipher(derive(1, 24))
		if err != nil {
			return nil, err
		}
		return decryptBlocks(block, derive(2, block.BlockSize()), data)
	}
	return nil, errUnsupportedEncryption
}

// derivePKCS12 derives size bytes from a password. purpose is 1 for a key and 2 for an initialization vector.
func derivePKCS12(password string, salt []byte, rounds int, purpose byte, size int) (derived []byte) {
	const blockBytes = 64
	var secret []byte
	for _, unit := range append(utf16.Encode([]rune(password)), 0) {
		secret = append(secret, byte(unit>>8), byte(unit))
	}
	repeated := func(text []byte) (all []byte) {
		for i := range (len(text) + blockBytes - 1) / blockBytes * blockBytes {
			all = append(all, text[i%len(text)])
		}
		return all
	}
	input := append(repeated(salt), repeated(secret)...)
	for len(derived) < size {
		digest := sha1.New()
		digest.Write(repeated([]byte{purpose}))
		digest.Write(input)
		sum := digest.Sum(nil)
		for range rounds - 1 {
			next := sha1.Sum(sum)
			sum = next[:]
		}
		derived = append(derived, sum...)
		add := repeated(sum)[:blockBytes]
		for block := input; len(block) > 0; block = block[blockBytes:] { // block = block + add + 1, discarding overflow
			carry := 1
			for i := blockBytes - 1; i >= 0; i-- {
				carry += int(block[i]) + int(add[i])
				block[i] = byte(carry)
				carry >>= 8
			}
		}
	}
	return derived[:size]
}

// decryptBlocks decrypts data in CBC mode and removes the padding.
func decryptBlocks(block cipher.Block, iv, data []byte) ([]byte, error) {
	size := block.BlockSize()
	if len(iv) != size || len(data) == 0 || len(data)%size != 0 {
		return nil, errUnsupportedEncryption
	}
	plain := make([]byte, len(data))
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, data)
	padding := int(plain[len(plain)-1])
	if padding == 0 || padding > size {
		return nil, errors.New("wrong password")
	}
	return plain[:len(plain)-padding], nil
}
