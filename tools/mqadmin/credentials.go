// SPDX-License-Identifier: Apache-2.0

// credentials.go: the ACL credentials with which mqadmin signs requests. Java: AclUtils.getAclRPCHook.

package mqadmin

import (
	"rocketd/remoting"
	"rocketd/tools/adminclient"
)

// signer returns a signer for the credentials in the environment or tools.yml, or nil if there are none.
func (t *tool) signer() remoting.Signer {
	keys, err := adminclient.ReadCredentials(t.Env)
	if err != nil {
		t.printError(err.Error() + ": requests are not signed")
	}
	return keys.Signer()
}
