package node

import "github.com/atollhq/atoll/pkg/node/layout"

// Fixed locations of a node, for the commands that talk to it. Package layout describes them.
const (
	RunDir           = layout.RunDir
	KubeletDir       = layout.KubeletDir
	StatusSocket     = layout.StatusSocket
	DatastoreSocket  = layout.DatastoreSocket
	ContainerdSocket = layout.ContainerdSocket
	PolicySocket     = layout.PolicySocket
)
