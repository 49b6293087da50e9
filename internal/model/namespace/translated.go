// SPDX-License-Identifier: Apache-2.0

// translated.go: how a Broker recognizes a send that a Proxy has translated.

package namespace

// TranslatedField is a rocketd extension of SEND_MESSAGE: the namespace whose prefix mqproxy has added to the topic. A Broker
// responds with ILLEGAL_OPERATION if it has just removed that declaration.
const TranslatedField = "translatedNamespace"
