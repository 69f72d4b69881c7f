package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
)

// profiler saves the first replica's profiles. With no directory it does nothing.
type profiler struct{ dir, address, token string }

// during profiles the CPU until stop is called, and then the heap. The hub only serves CPU profiles of a fixed length,
// so there are several files, which `go tool pprof` merges.
func (p profiler) during(ctx context.Context, name string) (stop func() error) {
	if p.dir == "" {
		return func() error { return nil }
	}
	stopped, done := make(chan struct{}), make(chan error, 1)
	go func() {
		for i := 0; ; i++ {
			err := p.save(ctx, "profile?seconds=5", fmt.Sprintf("%s-cpu-%03d.pprof", name, i))
			select {
			case <-stopped:
			default:
				if err == nil {
					continue
				}
			}
			done <- err
			return
		}
	}()
	return func() error {
		close(stopped)
		return errors.Join(<-done, p.save(ctx, "heap?gc=1", name+"-heap.pprof"), p.save(ctx, "heap?debug=1", name+"-heap.txt"),
			p.save(ctx, "goroutine?debug=1", name+"-goroutines.txt"))
	}
}

func (p profiler) save(ctx context.Context, profile, file string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+p.address+"/debug/pprof/"+profile, nil)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+p.token)
	trustAll := &tls.Config{InsecureSkipVerify: true} //nolint:gosec // the network namespace is the benchmark's own
	answer, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: trustAll}).RoundTrip(request)
	if err != nil {
		return fmt.Errorf("fetch profile %s: %w", profile, err)
	}
	data, err := io.ReadAll(answer.Body)
	if err = errors.Join(err, answer.Body.Close()); err != nil {
		return fmt.Errorf("fetch profile %s: %w", profile, err)
	}
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("fetch profile %s: %s", profile, answer.Status)
	}
	return os.WriteFile(filepath.Join(p.dir, file), data, 0o644)
}
