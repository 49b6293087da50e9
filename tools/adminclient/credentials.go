// SPDX-License-Identifier: Apache-2.0

// credentials.go: loads the credentials with which admin tools sign requests. Java: AclUtils.getAclRPCHook.

package adminclient

import (
	"errors"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"rocketd/internal/base/textfile"
	"rocketd/remoting"
)

// ReadCredentials returns the admin tools' credentials from environment variables, or else from $ROCKETMQ_HOME/conf/tools.yml. The
// result is empty if neither defines them.
func ReadCredentials(env func(name string) string) (none remoting.Credentials, err error) {
	if name, password := env("ROCKETMQ_ACCESS_KEY"), env("ROCKETMQ_SECRET_KEY"); name != "" && password != "" {
		return remoting.Credentials{AccessKey: name, SecretKey: password}, nil
	}
	home := env("ROCKETMQ_HOME")
	if home == "" {
		return none, nil
	}
	file := filepath.Join(home, "conf", "tools.yml")
	text, err := textfile.Read(file)
	if os.IsNotExist(err) {
		return none, nil
	}
	var keys struct {
		Access string `yaml:"accessKey"`
		Secret string `yaml:"secretKey"`
	}
	if err != nil || yaml.Unmarshal(text, &keys) != nil { // the YAML error is dropped, because it may quote a secret
		return none, errors.New(file + " cannot be read")
	}
	if keys.Access == "" || keys.Secret == "" {
		return none, nil
	}
	return remoting.Credentials{AccessKey: keys.Access, SecretKey: keys.Secret}, nil
}
