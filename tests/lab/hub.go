package lab

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
)

// Hub is a hub at the far end of all sites' lines: sites reach it over their lines alone, the host always.
type Hub struct {
	URL string
	Dir string // its data folder
	Log string
}

// Kubeconfig is that of its administrator.
func (h Hub) Kubeconfig() string { return filepath.Join(h.Dir, "admin.kubeconfig") }

// CAFile is the authority by which it is known.
func (h Hub) CAFile() string { return filepath.Join(h.Dir, "server", "tls", "server-ca.crt") }

// World is the address at the far end of all lines.
func (l *Lab) World() (netip.Addr, error) {
	r, err := l.record()
	return r.plan().World(), err
}

// WorldPID is a process in the network at the far end of all lines, for those who want to look at it from there.
func (l *Lab) WorldPID() (int, error) {
	r, err := l.record()
	if err != nil {
		return 0, err
	}
	ns, err := r.namespace("world")
	return ns.PID, err
}

// RouterPID is a process in the network of the site's router.
func (s *Site) RouterPID() (int, error) {
	r, err := s.lab.record()
	if err != nil {
		return 0, err
	}
	ns, err := r.namespace(s.Name())
	return ns.PID, err
}

func (l *Lab) hub(r record) Hub {
	dir := filepath.Join(l.dir, "hub")
	return Hub{URL: "https://" + r.plan().World().String(), Dir: filepath.Join(dir, "data"), Log: filepath.Join(dir, "hub.log")}
}

// StartHub starts a hub and waits until it is ready. It ends with the lab. One that runs stays.
func (l *Lab) StartHub(ctx context.Context) (Hub, error) {
	var h Hub
	err := l.update(func(r *record) error {
		h = l.hub(*r)
		if r.Hub.alive() {
			return nil
		}
		world, err := r.namespace("world")
		if err != nil {
			return err
		}
		if err := os.MkdirAll(filepath.Dir(h.Log), 0o755); err != nil {
			return err
		}
		run := helper{args: []string{"become", h.Log, r.Options.Binary, "hub", "--data-dir", h.Dir, "--url", h.URL}, in: world}
		_, err = run.start(*r, func(p process) error {
			r.Hub = p
			return writeJSON(l.file(), r) // before it does anything
		})
		return err
	})
	if err != nil {
		return h, fmt.Errorf("start the hub: %w", err)
	}
	if err := l.awaitHub(ctx, h); err != nil {
		return h, remedy.Wrap(fmt.Errorf("wait for the hub: %w", err), "look at %s", h.Log)
	}
	l.step("the hub answers at %s", h.URL)
	return h, nil
}

func (l *Lab) awaitHub(ctx context.Context, h Hub) error {
	return poll(ctx, func() error {
		r, err := l.record()
		if err != nil {
			return &giveUp{err}
		}
		// A zombie does not count as ended here: a process looks like one while its second thread calls exec.
		gone := syscall.Kill(r.Hub.PID, 0) != nil
		if gone {
			return &giveUp{errors.New("it has ended")}
		}
		ca, err := os.ReadFile(h.CAFile())
		if err != nil {
			return err
		}
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(ca)
		transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS13}, Proxy: nil}
		defer transport.CloseIdleConnections()
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, h.URL+"/readyz", nil)
		if err != nil {
			return &giveUp{err}
		}
		answer, err := (&http.Client{Transport: transport, Timeout: 5 * time.Second}).Do(request)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if answer.StatusCode != http.StatusOK {
			return fmt.Errorf("it answers %s", answer.Status)
		}
		return nil
	})
}

// Become waits for a line on in, says so on out, and becomes another program whose output is appended to a file. It is the body of programs
// that run in the lab beside the nodes: without the line, because the command that builds the lab has died, it returns.
func Become(in io.Reader, out io.Writer, log string, argv []string) error {
	if len(argv) == 0 {
		return errors.New("no program was named")
	}
	if _, err := bufio.NewReader(in).ReadString('\n'); err != nil {
		return errors.New("the command that builds the lab ended")
	}
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(out, "ok"); err != nil {
		return err
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	for to, from := range []*os.File{null, file, file} {
		if err := unix.Dup2(int(from.Fd()), to); err != nil {
			return err
		}
	}
	if err := syscall.Exec(argv[0], argv, []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=" + filepath.Dir(log)}); err != nil {
		return fmt.Errorf("become %s: %w", strconv.Quote(argv[0]), err)
	}
	return nil
}
