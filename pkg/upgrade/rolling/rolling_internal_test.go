package rolling

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kuberuntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	kubetesting "k8s.io/client-go/testing"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade"
)

var newSum = map[string]string{runtime.GOARCH: "new"}

// replies are what a box says, one after the other; the last again and again.
type replies []struct {
	code int
	body any
}

// RoundTrip implements http.RoundTripper.
func (a *replies) RoundTrip(*http.Request) (*http.Response, error) {
	now := (*a)[0]
	if len(*a) > 1 {
		*a = (*a)[1:]
	}
	w := httptest.NewRecorder()
	if text, ok := now.body.(string); ok {
		http.Error(w, text, now.code)
	} else {
		_ = json.NewEncoder(w).Encode(now.body)
	}
	return w.Result(), nil
}

// A box is upgraded when the others are well, whoever else upgrades the site.
func TestUpgradeOfOneBox(t *testing.T) {
	state := func(s upgrade.State, to, running string) Status {
		return Status{Record: upgrade.Record{State: s, To: to, Why: "it was not healthy"}, Running: running, Staged: "new", Healthy: true}
	}
	ailing := state(upgrade.Trying, "new", "new")
	ailing.Ails = "the pods' network starts"
	old, trying, done := state("", "", "old"), state(upgrade.Trying, "new", "old"), state(upgrade.Done, "new", "new")
	for _, row := range []struct {
		name    string
		replies replies
		says    string // on its way
		fails   string
	}{
		{"all is well", replies{{200, old}, {200, trying}, {200, trying}, {502, "starting"}, {200, done}}, "runs it and is healthy", ""},
		{"it takes long", replies{{200, old}, {200, trying}, {200, trying}, {200, trying}, {200, trying}, {200, trying}, {200, trying}, {200, trying}, {200, trying}, {200, trying}, {200, trying}, {200, trying}, {200, trying}, {200, ailing}, {200, done}}, "n2: it is not healthy yet: the pods' network starts", ""},
		{"another server is away", replies{{200, old}, {503, "server n3 is being upgraded"}, {200, old}, {200, trying}, {200, done}}, "n2: server n3 is being upgraded", ""},
		{"another command has begun it", replies{{200, trying}, {200, done}}, "runs it and is healthy", ""},
		{"it runs it", replies{{200, done}}, "runs it already", ""},
		{"it goes back", replies{{200, old}, {200, trying}, {200, state(upgrade.Failed, "new", "old")}}, "", "back on the one before: it was not healthy"},
		{"it has failed before, and is tried again", replies{{200, state(upgrade.Failed, "new", "old")}, {200, trying}, {200, done}}, "runs it and is healthy", ""},
		{"no binary", replies{{200, old}, {409, "the file is not the binary that was announced"}}, "", "not the binary"},
		{"the others never come back", replies{{200, old}, {503, "server n3 does not answer"}, {503, "server n3 does not answer"}}, "n3 does not answer", "longer than 10m0s: server n3 does not answer"},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out bytes.Buffer
				u := &Upgrade{
					Client: &http.Client{Transport: &row.replies}, Sums: newSum, Say: func(text string) { fmt.Fprintln(&out, text) },
					Open: func(context.Context, string) (io.ReadCloser, error) {
						return io.NopCloser(strings.NewReader("new")), nil
					},
				}
				err := u.one(t.Context(), server{"n2", Path})
				if (err == nil) != (row.fails == "") || (err != nil && !strings.Contains(err.Error(), row.fails)) || !strings.Contains(out.String(), row.says) {
					t.Errorf("it ends with %v, and says:\n%s", err, out.String())
				}
			})
		})
	}
}

// boxes are those of a site, by their paths.
type boxes map[string]*Status

// RoundTrip implements http.RoundTripper. A box that is told to try a program does not get on with it.
func (b boxes) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	now := b[r.URL.Path]
	if r.Method == http.MethodPost {
		now.State, now.To, now.Began = upgrade.Failed, r.URL.Query().Get("sum"), time.Now()
	}
	_ = json.NewEncoder(w).Encode(now)
	return w.Result(), nil
}

// What another command has found not to work is not tried on a further box. Of an earlier day, it is.
func TestBadVersionIsTriedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := upgrade.Record{State: upgrade.Failed, To: "bad", Why: "it was not healthy", Began: time.Now().Add(-time.Hour)}
		box := func(r upgrade.Record) *Status {
			return &Status{Record: r, Running: "old", Staged: "bad", Healthy: true}
		}
		site := boxes{"/n1": box(upgrade.Record{}), "/n2": box(upgrade.Record{}), "/n3": box(failed)}
		u := &Upgrade{Client: &http.Client{Transport: site}, Sums: map[string]string{runtime.GOARCH: "bad"}, Wish: "second", Say: func(string) {}}
		u.remember(t.Context(), []server{{"n3", "/n3"}, {"n2", "/n2"}, {"n1", "/n1"}})
		time.Sleep(time.Minute)
		if _, err := u.begin(t.Context(), u.servers[0]); err != nil || !site["/n3"].Began.Equal(time.Now()) {
			t.Errorf("what failed on an earlier day is not tried again: %v", err)
		}
		// As another command sees it, which has waited for n3.
		if _, err := u.begin(t.Context(), u.servers[1]); err == nil || !strings.Contains(err.Error(), "does not work on n3") {
			t.Errorf("on the next box it ends with %v", err)
		}
		if site["/n2"].State != "" {
			t.Error("a second box has tried it")
		}
	})
}

// An agent on which the new version does not work keeps it from no other one.
func TestAgentsAreUpgraded(t *testing.T) {
	says := map[string]string{"a1": "it was not healthy", "a2": Again + "no server answers", "a3": Done}
	client := fake.NewClientset()
	for name := range says {
		ready := corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}
		if err := client.Tracker().Add(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: ready}); err != nil {
			t.Fatal(err)
		}
	}
	client.PrependReactor("get", "nodes", func(a kubetesting.Action) (bool, kuberuntime.Object, error) {
		name := a.(kubetesting.GetAction).GetName() //nolint:forcetypeassert // it is one
		o, err := client.Tracker().Get(a.GetResource(), "", name)
		n, _ := o.(*corev1.Node)
		n = n.DeepCopy()
		n.Annotations[AnswerAnnotation] = n.Annotations[ToAnnotation] + " " + says[name]
		return true, n, err
	})
	synctest.Test(t, func(t *testing.T) {
		u := &Upgrade{
			API: client, Sums: newSum, Wish: "1", Say: func(string) {},
			Open: func(context.Context, string) (io.ReadCloser, error) {
				return io.NopCloser(strings.NewReader("new")), nil
			},
		}
		var did Result
		err := u.agents(t.Context(), &did)
		if text := fmt.Sprint(did.Agents); err != nil || did.Boxes != 1 || !errors.Is(did.Agents, ErrDoesNotWork) || !strings.Contains(text, "a1: the new version does not work there: it was not healthy") || !strings.Contains(text, "a2: trying again: no server answers") {
			t.Errorf("what came of it: %+v, %v", did, err)
		}
	})
}

// An agent without room for the program says something else each time, and does not keep the site waiting for longer than one that says the same.
func TestAgentThatCannotTakeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready := corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}
		client, began := fake.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a1"}, Status: ready}), time.Now()
		client.PrependReactor("get", "nodes", func(kubetesting.Action) (bool, kuberuntime.Object, error) {
			minutes := int(time.Since(began) / time.Minute)
			answer := fmt.Sprintf("new 1 %sthere is no room: %d MiB are free", Again, 400+minutes)
			return true, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a1", Annotations: map[string]string{AnswerAnnotation: answer}}, Status: ready}, nil
		})
		u := &Upgrade{API: client, Sums: newSum, Wish: "1", Say: func(string) {}, Open: func(context.Context, string) (io.ReadCloser, error) {
			time.Sleep(3 * time.Minute) // over a slow line, while the agent goes on trying
			return io.NopCloser(strings.NewReader("new")), nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var did Result
		err := u.agents(ctx, &did)
		if took := time.Since(began); err != nil || took < 3*time.Minute || took > 5*time.Minute || !strings.Contains(fmt.Sprint(did.Agents), "MiB are free") {
			t.Errorf("after %s: %+v, %v", took, did, err)
		}
	})
}

// An agent that is off finds the program for its processor when it is back, also when no server runs that.
func TestProgramForAnAgentThatIsOff(t *testing.T) {
	const other = "riscv64"
	client := fake.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a1"}, Status: corev1.NodeStatus{NodeInfo: corev1.NodeSystemInfo{Architecture: other}}})
	opened := ""
	u := &Upgrade{API: client, Sums: map[string]string{other: "new"}, Wish: "1", Say: func(string) {}, Open: func(_ context.Context, arch string) (io.ReadCloser, error) {
		opened = arch
		return io.NopCloser(strings.NewReader("new")), nil
	}}
	var did Result
	if err := u.agents(t.Context(), &did); err != nil || len(did.Away) != 1 || opened != other {
		t.Errorf("the program for %q was fetched: %+v, %v", opened, did, err)
	}
}

// A version that is released again, its cause of failure mended, is tried again, also when the server on which it had failed was silent at first.
func TestFailureOfAnEarlierRelease(t *testing.T) {
	for _, row := range []struct {
		wish  string
		tried bool
	}{{"uid-a-5", false}, {"uid-a-7", true}, {"uid-b-5", true}, {"some command", true}} {
		failed := upgrade.Record{State: upgrade.Failed, To: "new", Wish: row.wish}
		u := &Upgrade{Client: &http.Client{Transport: boxes{"/n2": {Record: failed}}}, Sums: newSum, Wish: "uid-a-7", servers: []server{{"n2", "/n2"}}}
		if err := u.triedElsewhere(t.Context()); errors.Is(err, ErrDoesNotWork) != row.tried {
			t.Errorf("after a failure for %s: %v", row.wish, err)
		}
	}
}

// One server restarts while another command upgrades it: it is waited for like the others.
func TestOrderOfAnUpgrade(t *testing.T) {
	r := status.Report{Servers: []status.Server{{Name: "n1", Here: true}, {Name: "n2", Leader: true}, {Name: "n3", State: "silent"}}}
	var names []string
	for _, one := range serversOf(r) {
		names = append(names, one.name)
	}
	if got := strings.Join(names, " "); got != "n3 n2 n1" {
		t.Errorf("the order is %s", got)
	}
}
