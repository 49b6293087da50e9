// SPDX-License-Identifier: Apache-2.0

// Runs the Apache RocketMQ 4.x servers.

package target

import (
	"errors"
	"os"
	"path/filepath"
)

// Java4 is Apache RocketMQ 4.9.7, the newest 4.x release with published server jars. Only the packages suite and
// wire support it in TARGET.
const Java4 Kind = "java4"

// java4 starts a 4.x server. It writes a logback configuration first, because the server exits without one.
func java4(home, server, class, file string) (running, error) {
	lib, err := Jars("server-4.9.7")
	if err := errors.Join(err, writeBelow(home, "conf/logback_"+server+".xml", `<configuration><root level="OFF"/></configuration>`)); err != nil {
		return nil, err
	}
	cmd := JavaCommand(home, filepath.Join(lib, "*"), FastJavaServer("256m"), "org.apache.rocketmq."+server+"."+class, "-c", file)
	return Spawn(cmd, filepath.Join(home, server+".out"))
}

// WritePlainACL writes text to the Broker's conf/plain_acl.yml.
func (c *Cluster) WritePlainACL(text string) error {
	return writeBelow(c.Home, "conf/plain_acl.yml", text)
}

func writeBelow(home, name, text string) error {
	path := filepath.Join(home, name)
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o600))
}
