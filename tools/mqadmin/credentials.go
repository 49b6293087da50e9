// SPDX-License-Identifier: Apache-2.0

// credentials.go: the ACL credentials with which mqadmin signs requests. Java: AclUtils.getAclRPCHook.

package mqadmin

import (
	"rocketd/internal/tools/toolkeys"
	"rocketd/remoting"
)

// signer returns a signer for the credentials in the environment or tools.yml, or nil if there are none.
func (t *tool) signer() remoting.Signer {
	keys, err := toolkeys.Read(t.Env)
	if err != nil {
		t.printError(err.Error() + ": requests are not signed")
	}
	return keys.Signer()
}
