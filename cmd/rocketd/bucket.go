// SPDX-License-Identifier: Apache-2.0

// bucket.go: opens the archive's bucket with credentials that can be rotated while the process runs.

package main

import (
	"strings"

	"rocketd/store/archive"
	"rocketd/store/archive/s3"
)

func openBucket(bucket archive.Bucket, dial s3.DialFunc) (archive.Objects, error) {
	bucket.ReloadKeys = keyFileReader()
	return s3.Open(bucket, dial)
}

// keyFileReader returns a function that reads the credentials that variables such as ROCKETD_OBJECT_STORE_SECRET_KEY_FILE name.
// A file that is missing or empty, as during its replacement, leaves the previous value.
func keyFileReader() func(*archive.Bucket) {
	keys := []string{"objectStoreAccessKey", "objectStoreSecretKey", "objectStoreSessionToken"}
	files := map[string]string{}
	for _, v := range envVariables() {
		if key, inFile := v.keyIn(keys); inFile {
			files[key] = v.value
		}
	}
	return func(bucket *archive.Bucket) {
		for i, field := range []*string{&bucket.AccessKey, &bucket.SecretKey, &bucket.SessionToken} {
			if file := files[keys[i]]; file != "" {
				if value, err := readValueFile(file, true); err == nil {
					*field = strings.TrimSpace(value)
				}
			}
		}
	}
}
