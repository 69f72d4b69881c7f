package source

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/internal/remedy"
)

// hostSecretType marks the Secrets in objects.SecretsNamespace that configure a host for remote sources.
const hostSecretType = "fleet.atoll.dev/host"

// newRemoteFetcher keeps pinned content beside the archives, so that backups and hub replicas treat both alike.
func newRemoteFetcher(cfg Config) *fetch.Fetcher {
	return fetch.New(fetch.Config{
		Dir: cfg.ArchiveDir, Shared: cfg.SharedArchives, HubCharts: cfg.Charts, Unpack: cfg.Unpack,
		HostsHint: "at the hub, in a Secret of type " + hostSecretType + " in namespace " + objects.SecretsNamespace,
		Hosts: func(ctx context.Context) ([]fetch.Host, error) {
			list, err := cfg.Objects.SecretsOfType(ctx, hostSecretType)
			if err != nil {
				return nil, fmt.Errorf("list the Secrets of hosts: %w", err)
			}
			return hostsOf(list)
		},
	})
}

// hostsOf refuses all Secrets if one is wrong: it may be meant for the host that is about to be called.
func hostsOf(secrets []corev1.Secret) ([]fetch.Host, error) {
	var hosts []fetch.Host
	configuredBy := map[string]string{}
	for _, secret := range secrets {
		host, err := hostOf(secret.Data)
		if other, ok := configuredBy[fetch.CanonicalHost(host.Name)]; ok && err == nil {
			err = fmt.Errorf("host %s is also in Secret %s", host.Name, other)
		}
		if err != nil {
			return nil, remedy.Wrap(fmt.Errorf("the hub's Secret %s/%s: %w", objects.SecretsNamespace, secret.Name, err), "correct or delete that Secret")
		}
		configuredBy[fetch.CanonicalHost(host.Name)] = secret.Name
		hosts = append(hosts, host)
	}
	return hosts, nil
}

func hostOf(data map[string][]byte) (fetch.Host, error) {
	var host fetch.Host
	for key, value := range data {
		text := strings.TrimRight(string(value), "\r\n") // kubectl's --from-file keeps the file's last newline
		switch key {
		case "host":
			host.Name = text
		case "username":
			host.Username = text
		case "password":
			host.Password = text
		case "credentialHelper":
			host.CredentialHelper = text
		case "ca.crt":
			host.CA = value
		case "identity":
			host.Identity = value
		case "known_hosts":
			host.KnownHosts = value
		case "plainHTTP":
			var err error
			if host.PlainHTTP, err = strconv.ParseBool(text); err != nil {
				return host, fmt.Errorf("%s must be true or false", key)
			}
		case "images":
			var err error
			if host.Images, err = strconv.ParseBool(text); err != nil {
				return host, fmt.Errorf("%s must be true or false", key)
			}
		case "teams":
			var err error
			if host.Teams, err = teamsOf(text); err != nil {
				return host, err
			}
		default:
			return host, fmt.Errorf("%q is not one of the keys host, username, password, credentialHelper, ca.crt, plainHTTP, images, teams, identity and known_hosts", key)
		}
	}
	return host, host.Validate()
}

// teamsOf accepts names that fleet.yaml does not declare, so that a Secret can come before its team and outlive it.
func teamsOf(text string) ([]string, error) {
	names := strings.Fields(strings.ReplaceAll(text, ",", " "))
	for _, name := range names {
		if name != fetch.AllTeams && len(validation.IsDNS1123Label(name)) > 0 {
			return nil, errors.New("teams must be names of teams, separated by commas, or *")
		}
	}
	return names, nil
}
