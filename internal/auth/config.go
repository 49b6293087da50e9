// SPDX-License-Identifier: Apache-2.0

// config.go: parses the access control keys of all servers. Errors never include a secret. Java: AuthConfig.

package auth

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/remoting"
)

// GRPCPrefix is the prefix of all gRPC request names.
const GRPCPrefix = "apache.rocketmq.v2."

// Whitelist is a set of request codes and gRPC request names.
type Whitelist struct {
	codes map[int32]bool
	names map[string]bool
}

// IsEmpty reports whether the list exempts no request.
func (w Whitelist) IsEmpty() bool { return len(w.codes)+len(w.names) == 0 }

// ParseWhitelist parses the value of a configuration key: request codes and gRPC request names, separated by commas.
func ParseWhitelist(key, text string) (Whitelist, error) {
	list := Whitelist{map[int32]bool{}, map[string]bool{}}
	for word := range strings.SplitSeq(text, ",") {
		word = strings.TrimSpace(word)
		switch code, err := strconv.ParseInt(word, 10, 32); {
		case err == nil:
			list.codes[int32(code)] = true
		case strings.HasPrefix(word, GRPCPrefix):
			list.names[word] = true
		case word != "":
			return Whitelist{}, fmt.Errorf("%s: %q is not a request code; this list does not accept addresses", key, word)
		}
	}
	return list, nil
}

// Has reports whether the list contains the gRPC request name.
func (w Whitelist) Has(name string) bool { return w.names[name] }

// InnerKeys parses innerClientAuthenticationCredentials. An empty text, or an object with only empty values, yields
// empty credentials. Incomplete credentials are an error; Java ignores them.
func InnerKeys(text string) (keys remoting.Credentials, err error) {
	if text == "" {
		return keys, nil
	}
	var members map[string]string
	err = fastjson.Unmarshal([]byte(text), &members) // not returned: the error may quote the password
	if name, password := members["accessKey"], members["secretKey"]; err == nil && name != "" && password != "" {
		return remoting.Credentials{AccessKey: name, SecretKey: password}, nil
	}
	if err != nil || slices.ContainsFunc(slices.Collect(maps.Values(members)), func(value string) bool { return value != "" }) {
		return keys, errors.New(`innerClientAuthenticationCredentials: {"accessKey":"NAME","secretKey":"PASSWORD"} is needed`)
	}
	return keys, nil
}

// AlternateKeys parses innerClientAuthenticationAlternateCredentials. An empty text gives empty credentials.
func AlternateKeys(text string) (remoting.Credentials, error) {
	keys, err := InnerKeys(text)
	if err != nil || text != "" && keys.AccessKey == "" {
		return remoting.Credentials{}, errors.New(`innerClientAuthenticationAlternateCredentials must have the form {"accessKey":"NAME","secretKey":"PASSWORD"}`)
	}
	return keys, nil
}

// FirstUsers returns the Super users defined by initAuthenticationUser and innerClientAuthenticationCredentials.
func FirstUsers(first, inner string) (users []protocol.UserInfo, err error) {
	if first != "" {
		var user protocol.UserInfo
		if fastjson.Unmarshal([]byte(first), &user) != nil || user.Username == "" || user.Password == "" {
			return nil, errors.New(`initAuthenticationUser: {"username":"NAME","password":"PASSWORD"} is needed`)
		}
		user.UserType = SuperUser
		users = append(users, user)
	}
	keys, err := InnerKeys(inner)
	if keys.AccessKey != "" {
		users = append(users, superUser(keys))
	}
	return users, err
}

func superUser(keys remoting.Credentials) protocol.UserInfo {
	return protocol.UserInfo{Username: keys.AccessKey, Password: keys.SecretKey, UserType: SuperUser}
}
