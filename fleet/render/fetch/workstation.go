package fetch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"
	"helm.sh/helm/v4/pkg/helmpath"
	"oras.land/oras-go/v2/registry/remote/auth"
	"oras.land/oras-go/v2/registry/remote/credentials"

	"github.com/atollhq/atoll/internal/yamlfile"
)

// Environment variables that move the files of a workstation.
const (
	envCacheDir  = "ATOLL_CACHE_DIR"
	envHostsFile = "ATOLL_HOSTS_FILE"
)

// Workstation returns the configuration for a person's computer or a CI job: a cache in the user's cache directory,
// and credentials from atoll's hosts file, then from Helm's and Docker's files. The files are read on first use.
func Workstation() Config {
	cfg := Config{Dir: os.Getenv(envCacheDir), SSHAgent: true, Personal: true, RegistryLogin: registryLogin}
	if dir, err := os.UserCacheDir(); err == nil && cfg.Dir == "" {
		cfg.Dir = filepath.Join(dir, "atoll", "sources")
	}
	file := os.Getenv(envHostsFile)
	required := file != ""
	if dir, err := os.UserConfigDir(); err == nil && file == "" {
		file = filepath.Join(dir, "atoll", "hosts.yaml")
	}
	cfg.HostsHint = "in " + file
	if file == "" {
		cfg.HostsHint = "in a file that " + envHostsFile + " names"
	}
	load := sync.OnceValues(func() ([]Host, error) {
		own, err := readHostsFile(file)
		if err != nil && (required || !errors.Is(err, errNoHostsFile)) {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		return mergeHosts(own, helmRepositories()), nil
	})
	cfg.Hosts = func(context.Context) ([]Host, error) { return load() }
	return cfg
}

type hostEntry struct {
	Host           string `yaml:"host"`
	Username       string `yaml:"username"`
	Password       string `yaml:"password"`
	CAFile         string `yaml:"caFile"`
	PlainHTTP      bool   `yaml:"plainHTTP"`
	IdentityFile   string `yaml:"identityFile"`
	KnownHostsFile string `yaml:"knownHostsFile"`
}

var errNoHostsFile = errors.New("the file does not exist")

func readHostsFile(file string) ([]Host, error) {
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNoHostsFile
	} else if err != nil {
		return nil, err
	}
	if bad := yamlfile.Check(data); bad != nil {
		return nil, bad.Err("")
	}
	var content struct {
		Hosts []hostEntry `yaml:"hosts"`
	}
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	decoder.KnownFields(true)
	if err := decoder.Decode(&content); err != nil && !errors.Is(err, io.EOF) {
		// The parser's message can quote a value, and a value can be a password.
		line, _, _ := strings.Cut(strings.TrimLeft(strings.TrimPrefix(strings.TrimPrefix(err.Error(), "yaml:"), " unmarshal errors:"), " \n"), ":")
		if !strings.HasPrefix(line, "line ") {
			line = "the file"
		}
		return nil, fmt.Errorf("%s is not valid: expected a list `hosts` with the keys host, username, password, caFile, plainHTTP, identityFile and knownHostsFile", line)
	}
	var hosts []Host
	for i, e := range content.Hosts {
		var problems []error
		read := func(name string) []byte {
			if name == "" {
				return nil
			}
			if !filepath.IsAbs(name) {
				name = filepath.Join(filepath.Dir(file), name)
			}
			data, err := os.ReadFile(name)
			problems = append(problems, err)
			return data
		}
		h := Host{
			Name: e.Host, Username: e.Username, Password: e.Password, PlainHTTP: e.PlainHTTP,
			CA: read(e.CAFile), Identity: read(e.IdentityFile), KnownHosts: read(e.KnownHostsFile),
		}
		if err := errors.Join(append(problems, h.Validate())...); err != nil {
			return nil, fmt.Errorf("hosts[%d]: %w", i, err)
		}
		hosts = append(hosts, h)
	}
	return hosts, nil
}

// mergeHosts fills in the login and the CA that a host lacks from later entries for the same host.
func mergeHosts(hosts, more []Host) []Host {
	for _, m := range more {
		i := slices.IndexFunc(hosts, func(h Host) bool { return CanonicalHost(h.Name) == CanonicalHost(m.Name) })
		if i < 0 {
			hosts = append(hosts, m)
			continue
		}
		if hosts[i].Password == "" {
			hosts[i].Username, hosts[i].Password = m.Username, m.Password
		}
		if len(hosts[i].CA) == 0 {
			hosts[i].CA = m.CA
		}
	}
	return hosts
}

// helmRepositories returns what `helm repo add` has stored. The file belongs to Helm, so its faults are not reported:
// a login that is missing as a result leads to an error that says where to put one.
func helmRepositories() []Host {
	data, err := os.ReadFile(envOr("HELM_REPOSITORY_CONFIG", helmpath.ConfigPath("repositories.yaml")))
	var content struct {
		Repositories []struct {
			URL      string `yaml:"url"`
			Username string `yaml:"username"`
			Password string `yaml:"password"`
			CAFile   string `yaml:"caFile"`
		} `yaml:"repositories"`
	}
	if err != nil || yamlfile.Check(data) != nil || yaml.Unmarshal(data, &content) != nil {
		return nil
	}
	var hosts []Host
	for _, r := range content.Repositories {
		if u, err := url.Parse(r.URL); err == nil {
			ca, _ := os.ReadFile(r.CAFile) // most have none
			hosts = append(hosts, Host{Name: u.Host, Username: r.Username, Password: r.Password, CA: ca})
		}
	}
	return hosts
}

// registryLogin returns what `helm registry login` or `docker login` has stored, credential helpers included. As in
// helmRepositories, a broken file or helper must not stop a pull that needs no login.
func registryLogin(ctx context.Context, host string) (auth.Credential, error) {
	var stores []credentials.Store
	helm := envOr("HELM_REGISTRY_CONFIG", helmpath.ConfigPath("registry", "config.json"))
	if store, err := credentials.NewStore(helm, credentials.StoreOptions{}); err == nil {
		stores = append(stores, store)
	}
	if store, err := credentials.NewStoreFromDocker(credentials.StoreOptions{}); err == nil {
		stores = append(stores, store)
	}
	for _, store := range stores {
		if login, err := credentials.Credential(store)(ctx, host); err == nil && login != auth.EmptyCredential {
			return login, nil
		}
	}
	return auth.EmptyCredential, nil
}

func envOr(name, otherwise string) string {
	if value := os.Getenv(name); value != "" {
		return value
	}
	return otherwise
}
