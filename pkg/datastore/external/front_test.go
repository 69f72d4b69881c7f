package external_test

import (
	"fmt"
	"strings"
	"testing"

	logtest "github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestFront(t *testing.T) {
	client, _ := open(t, t.TempDir())
	behindTheFront(t, client)
}

// behindTheFront makes the requests that kine alone gets wrong.
func behindTheFront(t *testing.T, c *clientv3.Client) {
	t.Helper()
	const keys = 120
	ctx, logs := t.Context(), logtest.NewGlobal()
	for i := range keys {
		create(t, c, fmt.Sprintf("/list/%03d", i), "v")
	}
	absent := func(key string) clientv3.Txn {
		return c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0))
	}
	for name, txn := range map[string]clientv3.Txn{
		"another key is compared": absent("/list/000").Then(clientv3.OpPut("/list/new", "secret")),
		"a delete at revision 0":  absent("/list/000").Then(clientv3.OpDelete("/list/000")).Else(clientv3.OpGet("/list/000")),
		"no comparison":           c.Txn(ctx).Then(clientv3.OpPut("/list/new", "secret")),
	} {
		if _, err := txn.Commit(); err == nil || !strings.Contains(err.Error(), "unsupported") {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, entry := range logs.AllEntries() {
		if strings.Contains(entry.Message, "secret") {
			t.Errorf("kine logged %q", entry.Message)
		}
	}
	for _, limit := range []int{10, 110, 500} {
		stream, err := c.GetStream(ctx, "/list/", clientv3.WithPrefix(), clientv3.WithLimit(int64(limit)))
		checktest.NoError(t, err)
		got, err := clientv3.GetStreamToGetResponse(stream)
		checktest.NoError(t, err)
		if len(got.Kvs) != min(limit, keys) || got.More != (limit < keys) || got.Count != keys {
			t.Errorf("limit %d: %d of %d keys, more: %v", limit, len(got.Kvs), got.Count, got.More)
		}
	}
	never := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision("/never"), "=", 5))
	if got, err := never.Then(clientv3.OpDelete("/never", clientv3.WithPrevKV())).Else(clientv3.OpGet("/never")).Commit(); err != nil || got.Succeeded {
		t.Errorf("a conditional delete of a key that never existed: %v, %v", got, err)
	}
	got, err := c.Txn(ctx).Then(clientv3.OpGet("/list/000"), clientv3.OpDelete("/list/000")).Commit()
	if err != nil || got.Responses[0].GetResponseDeleteRange().GetDeleted() != 1 {
		t.Errorf("an unconditional delete: %v, %v", got, err)
	}
	const compaction = "compact_rev_key"
	done, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Version(compaction), "=", 0)).
		Then(clientv3.OpPut(compaction, "5")).Else(clientv3.OpGet(compaction)).Commit()
	if err != nil || !done.Succeeded {
		t.Errorf("the API server's compaction: %v, %v", done, err)
	}
}
