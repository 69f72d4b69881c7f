package fitness_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/pkg/failover/fitness"
)

// The model in pkg/failover tests the comparison of servers together with the decision.

func TestDiskCheck(t *testing.T) {
	broken := t.TempDir()
	err := os.Mkdir(filepath.Join(broken, fitness.ProbeFile), 0o700)
	if err != nil {
		t.Fatal(err)
	}
	sound := t.TempDir()
	for dir, want := range map[string]string{sound: "", filepath.Join(sound, "missing"): "", broken: "cannot write"} {
		got := fitness.Disk(dir).Work(t.Context())
		if got.Exists() != (want != "") || !strings.Contains(got.Cause, want) {
			t.Errorf("%s: %+v, want %q", dir, got, want)
		}
	}
	info, err := os.Stat(filepath.Join(sound, fitness.ProbeFile))
	if err != nil || info.Size() != 4096 {
		t.Errorf("the block was not written: %v, %v", info, err)
	}
}

func TestCheckThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		check := &fitness.Check{Within: time.Second, Late: fitness.Trouble{Cause: "late"}, Work: func(context.Context) fitness.Trouble {
			<-release
			return fitness.Trouble{}
		}}
		done := check.Start(t.Context())
		time.Sleep(time.Minute)
		if check.Start(t.Context()) != done {
			t.Error("a second run has begun beside one that hangs")
		}
		if got, _ := check.Result(); got.Cause != "late" || got.Delay != time.Minute {
			t.Errorf("while the work hangs: %+v", got)
		}
		close(release)
		<-done
		<-check.Start(t.Context())
		if got, _ := check.Result(); got.Exists() {
			t.Errorf("after a quick run: %+v", got)
		}
	})
}

func TestFetch(t *testing.T) {
	mux := http.NewServeMux()
	for path, body := range map[string]string{
		"/newer": `{"quorum":true,"unknown":1}`, "/garbage": "<html>", "/endless": `{"stopped":"` + strings.Repeat("x", fitness.MaxMessageBytes) + `"}`,
	} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(body)) })
	}
	server := httptest.NewTLSServer(mux)
	defer server.Close()
	answer, err := fitness.Fetch(t.Context(), server.Client(), server.URL+"/newer")
	if err != nil || !answer.Quorum {
		t.Errorf("a report with a new field: %+v, %v", answer, err)
	}
	for path, unsupported := range map[string]bool{"/older-release": true, "/garbage": false, "/endless": false} {
		_, err := fitness.Fetch(t.Context(), server.Client(), server.URL+path)
		if err == nil || errors.Is(err, fitness.ErrUnsupported) != unsupported {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func TestServersOfAnOlderReleaseAreNotCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		monitor := fitness.NewMonitor(fitness.Config{
			Self: "a", Quorum: func() bool { return true }, Suspicion: func() fitness.Trouble { return fitness.Trouble{} },
			Servers: func() []fitness.Server { return []fitness.Server{{Name: "a"}, {Name: "b"}, {Name: "old"}} },
			Ask: func(_ context.Context, server string) (fitness.Answer, error) {
				if server == "old" {
					return fitness.Answer{}, fitness.ErrUnsupported
				}
				return fitness.Answer{}, nil
			},
		})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		err := monitor.Run(ctx, func() {})
		if s := monitor.Standings()["old"]; err != nil || !s.Exempt || s.Unfit {
			t.Errorf("%+v, %v", s, err)
		}
	})
}

func TestASuspicionIsNamedAndMovesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rival := fitness.Trouble{Cause: "a device uses its address"}
		monitor := fitness.NewMonitor(fitness.Config{
			Self: "a", Quorum: func() bool { return true }, Suspicion: func() fitness.Trouble { return fitness.Trouble{} },
			Servers: func() []fitness.Server { return []fitness.Server{{Name: "a"}, {Name: "b"}, {Name: "c"}} },
			Ask: func(_ context.Context, server string) (fitness.Answer, error) {
				report := fitness.Report{Records: map[string]fitness.Record{"a": {}}}
				if server == "c" {
					report.Suspicion = rival
				}
				return fitness.Answer{Report: report}, nil
			},
			AskReplicator: func(context.Context, string, fitness.Order) (fitness.Statement, error) {
				return fitness.Statement{}, nil
			},
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := monitor.Run(ctx, func() {})
		all := monitor.Standings()
		if s := all["c"]; err != nil || !s.Troubled || s.Trouble != rival || s.Unfit || all["b"].Troubled {
			t.Errorf("%+v, %v", all, err)
		}
	})
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"trouble":{"cause":"x","delay":5},"records":{"a":{"recent":{"late":-1}}},"orders":{"a":{"id":"1","pods":["u"]}}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = fitness.Decode[fitness.Order](bytes.NewReader(data))
		report, err := fitness.Decode[fitness.Report](bytes.NewReader(data))
		if err != nil {
			return
		}
		_, err = json.Marshal(report)
		if err != nil {
			t.Errorf("a report that was read cannot be passed on: %v", err)
		}
	})
}
