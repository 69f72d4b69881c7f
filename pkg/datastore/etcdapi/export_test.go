package etcdapi

import pb "go.etcd.io/etcd/api/v3/etcdserverpb"

// WithoutKine returns the member's own KV service.
func WithoutKine(a *API) pb.KVServer { return &kvServer{API: a} }
