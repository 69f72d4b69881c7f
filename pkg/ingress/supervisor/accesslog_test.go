package supervisor_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/pkg/ingress/accesslog"
)

func accessLog(t *testing.T, n *node) {
	path := filepath.Join(n.dir, "access.log")
	logs := func(path, text string) {
		t.Helper()
		eventually(t, path+" has "+text, func() bool {
			data, _ := os.ReadFile(path)
			return bytes.Contains(data, []byte(text))
		})
	}
	n.table.Listeners[0].Hosts[0].Rules[0].AccessLog = true
	n.serve(n.start("v1"))
	logs(path, `"status":200,"bytes":4`)
	n.stop()
	check(t, os.Truncate(path, accesslog.MaxBytes/2))
	check(t, n.upgradeConnection().Close())
	logs(path, `"status":101`)

	n.awaitServing(n.start("v1"))
	logs(path+".1", `"status":101`)
	check(t, n.post(oneShot()))
	eventually(t, "the file begins anew", func() bool {
		data, _ := os.ReadFile(path)
		return bytes.HasPrefix(data, []byte(`{"time"`)) && bytes.Count(data, []byte("\n")) == 1
	})
}
