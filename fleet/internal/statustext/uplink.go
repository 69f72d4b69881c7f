package statustext

import (
	"fmt"
	"strings"
)

const vouchMark = "the uplink of "

// Vouch is a Site's status.uplink while the leader has lost its uplink and another server reaches the hub.
type Vouch struct {
	Leader, Server    string
	ReadyNodes, Nodes int // zero if the server has listed no nodes
}

// Format returns the sentence.
func (v Vouch) Format() string {
	text := fmt.Sprintf("%s%s, which speaks for the site, is gone; %s reaches the hub", vouchMark, v.Leader, v.Server)
	if v.Nodes > 0 {
		text += fmt.Sprintf(" and says that %d of %d nodes are ready", v.ReadyNodes, v.Nodes)
	}
	return text
}

// IsVouch reports whether a Site's status.uplink is a Vouch.
func IsVouch(uplink string) bool { return strings.HasPrefix(uplink, vouchMark) }
