package datastore

import (
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/pkg/datastore/state"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	dir, member := t.TempDir(), &etcdserverpb.Member{ID: 8, Name: "n1", PeerURLs: []string{"https://192.0.2.1:6443"}}
	recorder.Must(t, writeCard(dir, state.Identity{ClusterID: 7, MemberID: 8}, []*etcdserverpb.Member{member}))
	recorder.SaveFile(t, "site/datastore", dir)
}
