package api

import (
	"cmp"
	"slices"
	"strings"
)

// A site with the label PlainDisksLabel=PlainDisksAccepted takes an encrypted site's data without a warning or an alert.
const (
	PlainDisksLabel    = "plain-disks"
	PlainDisksAccepted = "accepted"
)

// PlainServers names the servers whose disks atoll does not encrypt, unless the owner has accepted those.
func (s *Site) PlainServers() (names []string) {
	for i := range s.Status.Nodes {
		if n := &s.Status.Nodes[i]; n.Role == "server" && n.Encryption == "" && s.Labels[PlainDisksLabel] != PlainDisksAccepted {
			names = append(names, n.Name)
		}
	}
	return names
}

// BlankNodeSettings returns NodeSettings, completed with the encryption that the servers have or the data needs. Older
// sites report the mode only with their nodes, and no recipient. The result may be nil.
func (s *Site) BlankNodeSettings() *SiteNodeSettings {
	st, mode := &s.Status, ""
	for i := range st.Nodes {
		if n := &st.Nodes[i]; n.Role == "server" && (n.Encryption == "peers" || (n.Encryption == "tpm" && mode == "")) {
			mode = n.Encryption
		}
	}
	settings := cmp.Or(st.NodeSettings.DeepCopy(), &SiteNodeSettings{})
	switch {
	case settings.Flags["disk-encryption"] != "":
	case mode != "":
		if settings.Flags == nil {
			settings.Flags = map[string]string{}
		}
		settings.Flags["disk-encryption"], settings.Unclear = mode, append(settings.Unclear, "disk-recipient")
	case slices.Contains(st.EncryptedData, s.Name) && len(s.PlainServers()) > 0:
		settings.Unclear = append(settings.Unclear, "disk-encryption", "disk-recipient")
	default:
		return st.NodeSettings
	}
	return settings
}

// Encrypts reports whether the settings include disk encryption, with a known mode or not. s may be nil.
func (s *SiteNodeSettings) Encrypts() bool {
	return s != nil && (s.Flags["disk-encryption"] != "" || slices.Contains(s.Unclear, "disk-encryption"))
}

// PlainData describes the data of encrypted sites that lies on this site's plain disks, or returns "".
func (s *Site) PlainData() string {
	if len(s.Status.EncryptedData) == 0 || len(s.PlainServers()) == 0 {
		return ""
	}
	return "the data of " + strings.Join(s.Status.EncryptedData, ", ") + " was encrypted, and is now on the plain disks of " +
		strings.Join(s.PlainServers(), ", ")
}
