// Package imagepull configures how containerd pulls images: from the node's registries.yaml and environment, over the
// site's settings.
//
// containerd reads mirrors at every pull, but credentials, the proxy and the trusted CAs only when it starts. A change
// of those restarts the daemon, which leaves containers running.
package imagepull

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/images/registries"
	"github.com/atollhq/atoll/pkg/network/egress"
)

const restartTimeout = time.Minute

// Config names the input and the output of a Manager.
type Config struct {
	File   string // the node's registries.yaml
	Site   func() settings.Resolved
	Egress func() egress.Policy

	HostsDir string // containerd's config_path
	AuthFile string // which containerd's configuration imports
	StateDir string // for certificates and the last good File
	Restart  func(context.Context) error
}

// Manager keeps containerd's files and environment up to date.
type Manager struct {
	cfg Config
	log *slog.Logger

	mu      sync.Mutex
	running string // the fingerprint of what the daemon read at its start
	err     error
}

// New returns a Manager that has written nothing yet.
func New(cfg Config, log *slog.Logger) *Manager { return &Manager{cfg: cfg, log: log} }

// Prepare writes the files for a daemon that is about to start, and returns its environment. It cannot fail: after a
// power cut the images of the shop's pods are on the disk, and a mistake in the settings must not keep them off.
func (m *Manager) Prepare() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	environ, fingerprint, err := m.write()
	m.running = fingerprint
	m.report(err)
	return environ
}

// Apply brings a running daemon up to date. The error is also reported by Problems.
func (m *Manager) Apply(ctx context.Context) error {
	m.mu.Lock()
	_, fingerprint, err := m.write()
	stale := m.running != "" && m.running != fingerprint
	m.mu.Unlock()
	if stale {
		m.log.Info("restarting containerd for new credentials, proxy or CAs; containers keep running")
		ctx, cancel := context.WithTimeout(ctx, restartTimeout)
		defer cancel()
		err = errors.Join(err, m.cfg.Restart(ctx))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.report(err)
	return err
}

// Problems returns why pulls do not use the newest settings.
func (m *Manager) Problems() []error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err == nil {
		return nil
	}
	return []error{m.err}
}

func (m *Manager) report(err error) {
	if err != nil && (m.err == nil || m.err.Error() != err.Error()) {
		m.log.Warn("settings for image pulls not in force", "err", err, "try", remedy.Of(err))
	}
	m.err = err
}

func (m *Manager) write() (environ []string, fingerprint string, err error) {
	policy := m.cfg.Egress()
	environ = policy.ChildEnviron()
	err = m.writeRegistries()
	trusted := filepath.Join(m.cfg.StateDir, "trusted")
	var bundle map[string]string
	if policy.Route.CAs != "" {
		bundle, environ = map[string]string{"site.pem": policy.Route.CAs}, withCertDir(environ, trusted)
	}
	if caErr := errors.Join(writeAll(trusted, bundle), prune(trusted, bundle)); caErr != nil {
		err = errors.Join(err, fmt.Errorf("write the site's CAs: %w", caErr))
	}
	// From the disk, so that a write that succeeds only later still causes a restart.
	auth, _ := os.ReadFile(m.cfg.AuthFile)
	cas, _ := os.ReadFile(filepath.Join(trusted, "site.pem"))
	return environ, digest(fmt.Sprintf("%q %q %q", environ, auth, cas)), err
}

// withCertDir adds a directory to those in which Go looks for CAs. Setting the variable replaces Go's defaults.
func withCertDir(environ []string, dir string) []string {
	const name = "SSL_CERT_DIR="
	var dirs string
	if i := slices.IndexFunc(environ, func(entry string) bool { return strings.HasPrefix(entry, name) }); i >= 0 {
		dirs = strings.TrimPrefix(environ[i], name)
		environ = slices.Delete(environ, i, i+1)
	}
	return append(environ, name+cmp.Or(dirs, "/etc/ssl/certs:/etc/pki/tls/certs")+":"+dir)
}

func (m *Manager) writeRegistries() error {
	certs := filepath.Join(m.cfg.StateDir, "registry-tls")
	site, files := fromSite(m.cfg.Site(), certs)
	own, known, fileErr := m.loadFile()
	if !known && len(site.Mirrors)+len(site.Configs) == 0 {
		return fileErr // containerd's files are the only record of the last good registries.yaml
	}
	merged := own.Over(site)
	err := writeAll(certs, files)
	if err == nil {
		err = merged.Write(m.cfg.HostsDir)
	}
	if err == nil {
		_, err = merged.WriteAuth(m.cfg.AuthFile)
	}
	if err == nil {
		err = prune(certs, files)
	}
	if err != nil {
		err = fmt.Errorf("images are pulled as before: %w", err)
	}
	return errors.Join(fileErr, err)
}

// loadFile returns the node's registries.yaml, or its last good version with the reason. known is false when there is
// neither.
func (m *Manager) loadFile() (c registries.Config, known bool, err error) {
	lastGood := filepath.Join(m.cfg.StateDir, "last-good-registries.yaml")
	if c, err = registries.Load(m.cfg.File); err != nil {
		err = fmt.Errorf("images are pulled as before, until the file is corrected: %w", err)
		_, statErr := os.Stat(lastGood)
		c, loadErr := registries.Load(lastGood)
		return c, statErr == nil && loadErr == nil, err
	}
	if err := c.CheckFiles(); err != nil && m.running == "" {
		m.log.Warn("pulls from a registry will fail", "err", err, "try", remedy.Of(err))
	}
	text, _ := os.ReadFile(m.cfg.File) // no file is an empty one
	if err := writeAll(m.cfg.StateDir, map[string]string{filepath.Base(lastGood): string(text)}); err != nil {
		m.log.Warn("last good registries.yaml not saved", "err", err)
	}
	return c, true, nil
}

// fromSite converts the site's registries, and returns the files in dir that the result refers to.
func fromSite(site settings.Resolved, dir string) (registries.Config, map[string]string) {
	c := registries.Config{Mirrors: map[string]registries.Mirror{}, Configs: map[string]registries.Registry{}}
	files := map[string]string{}
	file := func(content string) string {
		if content == "" {
			return ""
		}
		name := digest(content) + ".pem" // a certificate and its key change together, when hosts.toml does
		files[name] = content
		return filepath.Join(dir, name)
	}
	for host, mirror := range site.Spec.Registries.Mirrors {
		c.Mirrors[host] = registries.Mirror{Endpoints: mirror.Endpoint, Rewrites: mirror.Rewrite}
	}
	for host, config := range site.Spec.Registries.Configs {
		var r registries.Registry
		if auth, ok := site.RegistryAuth[host]; ok {
			r.Auth = auth.Registry()
		}
		if t := config.TLS; t != nil && *t != (settings.RegistryTLS{}) {
			pem := site.RegistryTLS[host]
			r.TLS = &registries.TLS{
				CAFile: file(pem.CA), CertFile: file(pem.Cert), KeyFile: file(pem.Key), InsecureSkipVerify: t.InsecureSkipVerify,
			}
		}
		c.Configs[host] = r
	}
	return c, files
}

func digest(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

func writeAll(dir string, files map[string]string) error {
	for name, content := range files {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		if _, err := atomicfile.WriteIfChanged(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return err
		}
	}
	return nil
}

func prune(dir string, keep map[string]string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if _, ok := keep[e.Name()]; !ok {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return err
}
