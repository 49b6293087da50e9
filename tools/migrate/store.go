// SPDX-License-Identifier: Apache-2.0

// store.go: reads facts from a store's files without opening the store. A file that cannot be read yields no facts;
// the start reports it.

package migrate

import (
	"bytes"
	"path"
	"regexp"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// Store has the facts that are cheap enough to read at every start.
type Store struct {
	Java4        bool // Apache RocketMQ 4.x was the last to save the topics
	Transactions bool // it has had half messages
	Delays       bool // it has had delayed or scheduled messages
}

// ReadStore inspects the store in the directory root.
func ReadStore(fsys vfs.FS, root string) Store {
	hasQueues := func(topic string) bool {
		queues, _ := fsys.List(path.Join(root, "consumequeue", topic))
		return len(queues) > 0
	}
	return Store{
		Java4:        savedByJava4(fsys, root),
		Transactions: hasQueues(message.HalfTopic),
		Delays:       hasQueues(message.ScheduleTopic) || hasQueues(message.TimerTopic),
	}
}

// topicFiles are in the order in which a Broker tries them.
var topicFiles = []string{"config/topics.json", "config/topics.json.bak"}

var dataVersion = regexp.MustCompile(`"dataVersion"\s*:\s*\{[^}]*\}`)

// savedByJava4 reports whether the topics' data version lacks stateVersion, which rocketd and all 5.x releases write.
func savedByJava4(fsys vfs.FS, root string) bool {
	const headBytes = 512 // 4.x writes the data version first
	for _, name := range topicFiles {
		file, err := fsys.Open(path.Join(root, name), vfs.ReadOnly)
		if err != nil {
			continue
		}
		head := make([]byte, headBytes)
		n, _ := file.ReadAt(head, 0) // the file may be shorter
		_ = file.Close()             // nothing was written
		if n > 0 {
			version := dataVersion.Find(head[:n])
			return version != nil && !bytes.Contains(version, []byte(`"stateVersion"`))
		}
	}
	return false
}

// ReadTopicAttributes returns the attributes of each topic that has any.
func ReadTopicAttributes(fsys vfs.FS, root string) (all []map[string]string) {
	for _, name := range topicFiles {
		var content struct {
			Topics map[string]struct {
				Attributes map[string]string `json:"attributes"`
			} `json:"topicConfigTable"`
		}
		text, err := vfs.ReadFile(fsys, path.Join(root, name))
		if err != nil || fastjson.Unmarshal(text, &content) != nil || content.Topics == nil {
			continue
		}
		for _, topic := range content.Topics {
			if len(topic.Attributes) > 0 {
				all = append(all, topic.Attributes)
			}
		}
		return all
	}
	return nil
}
