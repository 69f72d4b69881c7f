package hub

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/fleet/hub/internal/ha"
	"github.com/atollhq/atoll/fleet/internal/remote"
	"github.com/atollhq/atoll/pkg/remedy"
)

// hostSecretType marks the Secrets in SecretsNamespace that configure a host for remote sources.
const hostSecretType = "fleet.atoll.dev/host"

// newRemoteFetcher keeps pinned content beside the archives, so that backups and hub replicas treat both alike.
func newRemoteFetcher(p *parts) *remote.Fetcher {
	cfg := remote.Config{
		Dir:       p.hub.paths.archives,
		HostsHint: "at the hub, in a Secret of type " + hostSecretType + " in namespace " + SecretsNamespace,
		Hosts: func(ctx context.Context) ([]remote.Host, error) {
			client, err := kubernetes.NewForConfig(p.hub.api.Loopback())
			if err != nil {
				return nil, err
			}
			list, err := client.CoreV1().Secrets(SecretsNamespace).List(ctx, metav1.ListOptions{FieldSelector: "type=" + hostSecretType})
			if err != nil {
				return nil, fmt.Errorf("list the Secrets of hosts: %w", err)
			}
			return hostsOf(list.Items)
		},
	}
	if p.together != nil {
		cfg.Shared = ha.NewArchives(p.sites)
	}
	return remote.New(cfg)
}

// hostsOf refuses all Secrets if one is wrong: it may be meant for the host that is about to be called.
func hostsOf(secrets []corev1.Secret) ([]remote.Host, error) {
	var hosts []remote.Host
	configuredBy := map[string]string{}
	for _, secret := range secrets {
		host, err := hostOf(secret.Data)
		if other, ok := configuredBy[remote.CanonicalHost(host.Name)]; ok && err == nil {
			err = fmt.Errorf("host %s is also in Secret %s", host.Name, other)
		}
		if err != nil {
			return nil, remedy.Wrap(fmt.Errorf("the hub's Secret %s/%s: %w", SecretsNamespace, secret.Name, err), "correct or delete that Secret")
		}
		configuredBy[remote.CanonicalHost(host.Name)] = secret.Name
		hosts = append(hosts, host)
	}
	return hosts, nil
}

func hostOf(data map[string][]byte) (remote.Host, error) {
	var host remote.Host
	for key, value := range data {
		text := strings.TrimRight(string(value), "\r\n") // kubectl's --from-file keeps the file's last newline
		switch key {
		case "host":
			host.Name = text
		case "username":
			host.Username = text
		case "password":
			host.Password = text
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
		default:
			return host, fmt.Errorf("%q is not one of the keys host, username, password, ca.crt, plainHTTP, identity and known_hosts", key)
		}
	}
	return host, host.Validate()
}
