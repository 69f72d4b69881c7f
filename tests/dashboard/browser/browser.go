// Package browser drives a real Chromium for the tests of the dashboard, and keeps what it complains of.
package browser

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// Certificate makes settings for a server on loopback that the browser is told to trust.
func Certificate() (*tls.Config, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "preview"}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(24 * time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"localhost"},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, err
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}, nil
}

// Browser is one Chromium with one page.
type Browser struct {
	ctx    context.Context
	cancel func()

	mu    sync.Mutex
	bad   []string // errors in the console, exceptions, refusals by the policy
	hosts map[string]int
	known []string // parts of complaints that are meant
}

// Find returns Chromium's path.
func Find() (string, error) {
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errors.New("chromium is missing: scripts/deps browser")
}

// Open starts a browser with a window of a size. Close it.
func Open(ctx context.Context, width, height int) (*Browser, error) {
	path, err := Find()
	if err != nil {
		return nil, err
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.WindowSize(width, height), chromedp.Flag("ignore-certificate-errors", true), chromedp.Flag("hide-scrollbars", false),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("no-first-run", true), chromedp.Flag("disable-background-networking", true),
		chromedp.Flag("font-render-hinting", "none"), chromedp.Flag("disable-dev-shm-usage", true))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	allocator, stopAll := chromedp.NewExecAllocator(ctx, options...)
	tab, stop := chromedp.NewContext(allocator, chromedp.WithErrorf(func(string, ...any) {})) // of events that this chromedp is too old to know
	b := &Browser{ctx: tab, hosts: map[string]int{}, known: []string{networkChanged}, cancel: func() { stop(); stopAll() }}
	if err := b.start(b.size(width, height)); err != nil {
		b.cancel()
		return nil, fmt.Errorf("start chromium: %w", err)
	}
	return b, nil
}

// start opens the tab. It sets no deadline, because the tab ends with the context of its first call.
func (b *Browser) start(first chromedp.Action[chromedp.Void]) error {
	if err := chromedp.Listen(b.ctx, b.event); err != nil {
		return err
	}
	return b.Run(first)
}

// command makes a step of a command of the protocol.
func command[P any](c cdp.Command[P, cdp.Empty], params P) chromedp.Action[chromedp.Void] {
	return func(ctx context.Context, t *chromedp.Target) (chromedp.Void, error) {
		_, err := cdp.Call(ctx, t, c, params)
		return chromedp.Void{}, err
	}
}

// result does a step that has a value.
func result[T any](b *Browser, action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, within)
	defer cancel()
	return chromedp.Run(ctx, action)
}

// networkChanged is what Chromium says when an interface of this machine comes or goes, as the lab's do; pages ask again by themselves.
const networkChanged = "ERR_NETWORK_CHANGED"

// Close ends the browser.
func (b *Browser) Close() { b.cancel() }

func (b *Browser) size(width, height int) chromedp.Action[chromedp.Void] {
	scale := 1.0
	if width < 600 {
		scale = 2
	}
	return command(emulation.SetDeviceMetricsOverride,
		emulation.SetDeviceMetricsOverrideParams{Width: int64(width), Height: int64(height), DeviceScaleFactor: scale, Mobile: width < 600})
}

// Size makes the window another size; narrower than 600 is a phone.
func (b *Browser) Size(width, height int) error { return b.Run(b.size(width, height)) }

// Dark chooses what the machine prefers.
func (b *Browser) Dark(dark bool) error {
	value := "light"
	if dark {
		value = "dark"
	}
	return b.Run(command(emulation.SetEmulatedMedia,
		emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: value}}}))
}

func (b *Browser) event(ev any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := ev.(type) {
	case *runtime.EventConsoleAPICalled:
		if e.Type == runtime.ConsoleAPICalledTypeError || e.Type == runtime.ConsoleAPICalledTypeWarning {
			var parts []string
			for _, a := range e.Args {
				parts = append(parts, string(a.Value)+a.Description)
			}
			b.bad = append(b.bad, "console: "+strings.Join(parts, " "))
		}
	case *runtime.EventExceptionThrown:
		b.bad = append(b.bad, "exception: "+(&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error())
	case *cdplog.EventEntryAdded:
		if e.Entry.Level == cdplog.EntryLevelError || e.Entry.Level == cdplog.EntryLevelWarning {
			b.bad = append(b.bad, fmt.Sprintf("%s: %s %s", e.Entry.Source, e.Entry.Text, e.Entry.URL))
		}
	case *network.EventRequestWillBeSent:
		if u, err := url.Parse(e.Request.URL); err == nil && u.Host != "" {
			b.hosts[u.Host]++
		}
	}
}

// Expect says that complaints with this text are meant.
func (b *Browser) Expect(text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.known = append(b.known, text)
}

// Complaints returns what went wrong in pages so far.
func (b *Browser) Complaints() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []string
next:
	for _, c := range b.bad {
		for _, k := range b.known {
			if strings.Contains(c, k) {
				continue next
			}
		}
		out = append(out, c)
	}
	return out
}

// Hosts returns which hosts were asked, and how often.
func (b *Browser) Hosts() map[string]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := map[string]int{}
	for k, v := range b.hosts {
		out[k] = v
	}
	return out
}

// within bounds one step.
const within = 30 * time.Second

// Run does steps.
func (b *Browser) Run(actions ...chromedp.Action[chromedp.Void]) error {
	ctx, cancel := context.WithTimeout(b.ctx, within)
	defer cancel()
	return chromedp.Do(ctx, actions...)
}

// Go opens an address.
func (b *Browser) Go(address string) error {
	for try := 0; ; try++ {
		err := b.Run(chromedp.Navigate(address))
		if err == nil || try == 3 || !strings.Contains(err.Error(), networkChanged) {
			return err
		}
	}
}

// Eval evaluates an expression and reads its value into out, which may be nil.
func (b *Browser) Eval(expression string, out any) error {
	if out == nil {
		return b.Run(chromedp.Evaluate[chromedp.Void](expression))
	}
	value, err := result(b, chromedp.Evaluate[[]byte](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		return err
	}
	return json.Unmarshal(value, out)
}

// Await waits until an expression is true.
func (b *Browser) Await(expression string) error {
	deadline := time.Now().Add(within)
	for {
		var ok bool
		err := b.Eval("!!("+expression+")", &ok)
		if err == nil && ok {
			return nil
		}
		if time.Now().After(deadline) {
			var text string
			_ = b.Eval("document.body.innerText.slice(0, 1500)", &text)
			return fmt.Errorf("never true: %s (%v); complaints: %v; the page says:\n%s", expression, err, b.Complaints(), text)
		}
		if err := b.loadAgain(); err != nil {
			return err
		}
		select {
		case <-b.ctx.Done():
			return b.ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// loadAgain loads a page again of which nothing came because this machine's networks changed while it was loading: then not even the script
// came that would do so.
func (b *Browser) loadAgain() error {
	b.mu.Lock()
	broken := slices.ContainsFunc(b.bad, func(c string) bool { return strings.Contains(c, networkChanged) })
	b.mu.Unlock()
	if !broken {
		return nil
	}
	var blank bool
	if err := b.Eval(`document.readyState === "complete" && document.querySelector("#shell")?.childElementCount === 0`, &blank); err != nil || !blank {
		return nil // a page that is on its way cannot be asked
	}
	b.mu.Lock()
	b.bad = slices.DeleteFunc(b.bad, func(c string) bool { return strings.Contains(c, networkChanged) })
	b.mu.Unlock()
	return b.Run(chromedp.Reload())
}

// Shot writes what is seen to a file.
func (b *Browser) Shot(file string) error {
	data, err := result(b, chromedp.CaptureScreenshot())
	if err != nil {
		return fmt.Errorf("take a screenshot: %w", err)
	}
	return os.WriteFile(file, data, 0o644)
}

// SignIn opens the dashboard and signs in.
func (b *Browser) SignIn(address, token string) error {
	if err := b.Go(address); err != nil {
		return err
	}
	if err := b.Await(`document.querySelector("#token")`); err != nil {
		return err
	}
	return b.Run(chromedp.SendKeys(chromedp.CSS("#token"), token+"\r"))
}
