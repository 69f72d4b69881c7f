package exposition_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/common/model"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/exposition"
	"github.com/atollhq/atoll/internal/exposition/expositiontest"
)

func read(body string) (*exposition.Page, error) {
	all := exposition.Filter{Keep: func(string) bool { return true }}
	return exposition.Read(&http.Response{Body: io.NopCloser(strings.NewReader(body))}, all)
}

func TestARedirectToAnotherPortIsNotFollowed(t *testing.T) {
	other := expositiontest.Page{Body: "a 1\n"}.Serve(t)
	pod := expositiontest.Page{RedirectTo: "http://" + other.String() + "/"}.Serve(t)
	response := checktest.Must(exposition.Get(t.Context(), &http.Transport{}, "http://"+pod.String()+"/metrics"))
	if checktest.NoError(t, response.Body.Close()); response.StatusCode != http.StatusTemporaryRedirect {
		t.Error(response.Status)
	}
}

// A receiver adds up the buckets of old and new sites.
func TestBucketsKeepTheirReleasedNames(t *testing.T) {
	page := checktest.Must(read("# TYPE t histogram\n  t_bucket {le = \"1.0\"} 1 1500\nt_count 2\n"))
	const want = "t_bucket{le=\"1\"} => 1 @[0]\nt_count => 2 @[0]\nt_bucket{le=\"+Inf\"} => 2 @[0]"
	if got := page.Samples.String(); got != want {
		t.Error(got)
	}
}

// The hub refuses a node's whole batch for one invalid name or value.
func FuzzRead(f *testing.F) {
	for _, page := range expositiontest.Pages() {
		f.Add(page.Body[:min(len(page.Body), 500)])
	}
	f.Add("{\"\",\"1:\"=\"b\"} 1\n")
	f.Fuzz(func(t *testing.T, body string) {
		page, err := read(body)
		if err != nil {
			return
		}
		for _, s := range page.Samples {
			for name, value := range s.Metric {
				legacy := model.LegacyValidation
				if !legacy.IsValidMetricName(exposition.Name(s)) || !legacy.IsValidLabelName(string(name)) || !value.IsValid() {
					t.Errorf("%q", s)
				}
			}
		}
	})
}
