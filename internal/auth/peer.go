// SPDX-License-Identifier: Apache-2.0

// peer.go: lets Brokers without internal credentials agree on placements (docs/format/placement.md). They sign with a key that is
// derived from the password of a Super user, so that a server which replays the signature can send no other request with it.

package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"rocketd/protocol"
	"rocketd/remoting"
)

// maxPeerKeys limits the users that a Broker tries until another one accepts its request.
const maxPeerKeys = 4

func peerSecret(password string) string {
	mac := hmac.New(sha256.New, []byte(password))
	mac.Write([]byte("rocketd placement"))
	return hex.EncodeToString(mac.Sum(nil))
}

// signedByPeer reports whether a request about placements is signed with the derived key of a Super user.
func (a *account) signedByPeer(req *protocol.Command) bool {
	return (req.Code == protocol.SyncPlacement || req.Code == protocol.GetOrderRisks) && remoting.Signed(req, peerSecret(a.user.Password)) && a.isSuper()
}

// PeerKeys returns the derived keys of the first enabled Super users. A nil Guard, or one with internal credentials, needs none.
func (g *Guard) PeerKeys() (keys []remoting.Credentials) {
	if g == nil || g.Inner != nil {
		return nil
	}
	var all []*account
	if g.Plain == nil {
		all = g.Accounts.all()
	} else {
		for _, config := range g.Plain.Rules().Accounts {
			all = append(all, g.Plain.get(config.AccessKey))
		}
	}
	for _, a := range all {
		if a.isSuper() && !strings.EqualFold(a.user.UserStatus, disabled) && len(keys) < maxPeerKeys {
			keys = append(keys, remoting.Credentials{AccessKey: a.user.Username, SecretKey: peerSecret(a.user.Password)})
		}
	}
	return keys
}
