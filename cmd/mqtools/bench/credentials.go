// SPDX-License-Identifier: Apache-2.0

// credentials.go: the ACL credentials with which the benchmarks sign their requests.

package bench

import (
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // what servers expect
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/net/http2/hpack"

	"rocketd/remoting"
	"rocketd/tools/adminclient"
)

var credentials = sync.OnceValue(func() remoting.Credentials {
	found, _ := adminclient.ReadCredentials(os.Getenv) // main has already reported the error
	return found
})

// signature returns the gRPC authentication headers, or nil without credentials.
func signature() []hpack.HeaderField {
	if credentials().AccessKey == "" {
		return nil
	}
	now := time.Now().UTC().Format("20060102T150405Z")
	mac := hmac.New(sha1.New, []byte(credentials().SecretKey))
	_, _ = mac.Write([]byte(now)) // writing to a hash cannot fail
	return []hpack.HeaderField{
		{Name: "x-mq-date-time", Value: now},
		{Name: "authorization", Value: fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature=%X", credentials().AccessKey, mac.Sum(nil))},
	}
}
