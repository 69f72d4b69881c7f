package render

// NodeSize is what the pods of a node may request together.
type NodeSize struct {
	MilliCPU, MemoryBytes int64
	// Taints keep other pods off the node, as "key=value:effect,key:effect".
	Taints string
}
