package hub_test

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
)

// A hosted Source plays the Git host, and a server that holds its answers back plays that host's API.
func TestCommitStatusesOfATeam(t *testing.T) {
	slowtest.Skip(t)
	f := newTeamFleet(t, "told")
	defer f.dissolve()
	var posted buffer
	answer := make(chan struct{})
	github := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var status struct{ State, Context, Description string }
		_ = json.NewDecoder(r.Body).Decode(&status) // a bad body matches no expectation
		fmt.Fprintln(&posted, r.URL.Path, status)
		select {
		case <-answer:
		case <-r.Context().Done():
		}
		w.Header().Set("Content-Type", "application/json")
	}))
	defer github.Close()
	roots := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: github.Certificate().Raw}), shared.config.CAData...)
	awaitPost := func(want string) {
		t.Helper()
		eventually(t, want, func() string {
			if !strings.Contains(posted.String(), "/repos/git/told-host/statuses/"+want) {
				return "posted: " + posted.String()
			}
			return ""
		})
	}
	createSource(t, "told-host", api.SourceSpec{Type: "Hosted", Branch: "main"})
	awaitSource(t, "told-host", "NotReleased", "", "")
	host := newClone(t)
	host.git("remote", "add", "hub", userURL(t, "told-ci", "atoll-fleet-editor", "told-host"))
	checktest.Must(shared.kube.CoreV1().Secrets("atoll-fleet").Create(t.Context(), &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "told-host"}, Data: map[string][]byte{"password": []byte(host.token()), "ca.crt": roots},
	}, metav1.CreateOptions{}))
	hours := 0
	merge := func(files map[string]string) string {
		commit := host.commitHash(files)
		host.git("push", "hub", "main")
		hours++ // a changed spec is pulled at once
		checktest.NoError(t, patchSourceSpec("told-a", fmt.Sprintf(`{"type":"Git","url":"%s/git/told-host","secretRef":"told-host","interval":"%dh",
			"commitStatus":{"provider":"GitHub","apiURL":%q}}`, shared.url, hours, github.URL)))
		return commit
	}
	expectPatterns(t, fmt.Sprint(patchSourceSpec("told-a", `{"commitStatus":{"provider":"GitHub"}}`)), "only a source of type Git")

	first := merge(f.app("points", "a", "points-1"))
	awaitPost(first)
	expectWait(t, 0, "Done", first)
	second := merge(f.app("points", "a", "points-2"))
	expectWait(t, 0, "Done", second)
	other := f.rollOut("b", "signs", "signs-1")
	close(answer)
	awaitPost(first + " {success atoll/told-a")
	awaitPost(second + " {success atoll/told-a")
	awaitPost(merge(f.app("points", "b", "points-3")) + " {failure atoll/told-a refused: ")
	if strings.Contains(posted.String(), other) {
		t.Errorf("another team's release is posted:\n%s", &posted)
	}

	expectPatterns(t, fmt.Sprint(patchSourceSpec("told-a", `{"commitStatus":{"apiURL":"http://127.0.0.1/api"}}`)), "write an https URL")
	checktest.NoError(t, patchSourceSpec("told-a", `{"commitStatus":null}`))
	eventually(t, "the end of the report", func() string {
		if report := checktest.Must(kinds.Get[api.Source](t.Context(), shared.objects, "told-a")).Status.CommitStatus; report != nil {
			return fmt.Sprint(report)
		}
		return ""
	})
	checktest.NoError(t, kinds.Client[api.Source](shared.objects).Delete(t.Context(), "told-a", metav1.DeleteOptions{})) // with its refusal
}
