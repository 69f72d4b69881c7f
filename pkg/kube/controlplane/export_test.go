package controlplane

import "k8s.io/client-go/metadata"

const ArchivalPage = archivalPage

func NewSparseClient(client metadata.Interface) metadata.Interface {
	return &sparseClient{client: client}
}
