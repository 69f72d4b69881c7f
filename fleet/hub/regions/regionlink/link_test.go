package regionlink

import (
	"encoding/pem"
	"fmt"
	"hash/maphash"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/internal/checktest"
)

func FuzzParseToken(f *testing.F) {
	server := httptest.NewTLSServer(nil) // for its certificate
	server.Close()
	good, _, err := NewToken("east", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	checktest.NoError(f, err)
	f.Add(good + "\n")
	f.Add(good[:len(good)-9])
	f.Add("atollregion1.east..")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := ParseToken(text)
		switch {
		case err == nil:
			checktest.Must(token.certificate())
		case strings.TrimSpace(text) == good, strings.Contains(err.Error(), strings.Split(good, ".")[2]):
			t.Errorf("a good token is refused, or quoted: %v", err)
		}
	})
}

func TestASessionSendsWhatHasChanged(t *testing.T) {
	s := &session{seed: maphash.MakeSeed(), sent: map[string]sentSite{}, version: -1}
	var all []*api.Site
	for i := range regionapi.MaxRows + 1 {
		site := &api.Site{Status: api.SiteStatus{Nodes: []api.SiteNode{{Name: "n"}}}}
		site.Name = fmt.Sprint("site-", i)
		all = append(all, site)
	}
	expect := func(version int64, rows int, more bool, gone ...string) {
		t.Helper()
		var report regionapi.Report
		checktest.NoError(t, s.addSites(&report, all, version))
		if len(report.Rows) != rows || report.More != more || !slices.Equal(report.Gone, gone) {
			t.Errorf("version %d: %d rows, more %t, gone %v", version, len(report.Rows), report.More, report.Gone)
		}
	}
	expect(1, regionapi.MaxRows, true)
	expect(1, 1, false)
	expect(1, 0, false)
	all[1], all[2] = all[1].DeepCopy(), all[2].DeepCopy()
	all[1].Status.Nodes[0].UsedCPU, all[2].Status.Current = 7, "r-000002" // the parent does not get the first
	all = all[1:]
	expect(2, 1, false, "site-0")
}
