//go:build linux

package cli_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/cli"
)

func TestASignalEndsAWaitingKubectl(t *testing.T) {
	const serverVariable = "TEST_KUBECTL_SERVER"
	server := os.Getenv(serverVariable)
	if server != "" { // the child process does what the binary's main does
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
		defer stop()
		args := []string{"atoll", "kubectl", "--server", server, "get", "--raw", "/healthz"}
		cli.Main(ctx, cli.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}, args)
		return
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // kills a child that ignores the signal
	defer cancel()
	asked := make(chan struct{}, 1)
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		asked <- struct{}{}
		<-r.Context().Done()
	}))
	defer silent.Close()
	child := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), serverVariable+"="+silent.URL, "KUBECONFIG="+os.DevNull)
	child.Stderr = os.Stderr
	err := child.Start()
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-asked:
	case <-ctx.Done():
		t.Error("kubectl has sent no request")
	}
	err = child.Process.Signal(syscall.SIGTERM)
	if err != nil {
		t.Error(err)
	}
	err = child.Wait()
	if child.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("kubectl has not ended on SIGTERM: %v", err)
	}
}
