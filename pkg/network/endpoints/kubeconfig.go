package endpoints

import (
	"crypto/rand"
	"fmt"
	"net/http"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/pkg/network/endpoints/feed"
)

// WriteKubeconfig writes a copy of the kubeconfig from to the file to. A client in this process that uses the copy
// lists and watches all Services and EndpointSlices in the view, and of the Nodes only this one. Its other requests go
// to the API as before.
//
// kube-proxy and CoreDNS accept a kubeconfig and nothing else, and an auth provider is the only hook by which that
// can wrap a client's transport. A loopback server would need a port, TLS and authentication of its own.
func (v *View) WriteKubeconfig(from, to string) error {
	config, err := clientcmd.LoadFromFile(from)
	if err == nil {
		err = clientcmd.ResolveLocalPaths(config)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", from, err)
	}
	name := "atoll-endpoints-" + rand.Text() // client-go's registry is global and takes each name once
	err = rest.RegisterAuthProviderPlugin(name, func(string, map[string]string, rest.AuthProviderConfigPersister) (rest.AuthProvider, error) {
		return provider{v}, nil
	})
	if err != nil {
		return err
	}
	for _, user := range config.AuthInfos {
		user.AuthProvider = &clientcmdapi.AuthProviderConfig{Name: name}
	}
	data, err := clientcmd.Write(*config)
	if err != nil {
		return fmt.Errorf("encode %s: %w", to, err)
	}
	return atomicfile.Write(to, data, 0o600)
}

type provider struct{ view *View }

func (provider) Login() error { return nil }

func (p provider) WrapTransport(next http.RoundTripper) http.RoundTripper {
	return feed.Transport{Next: next, Feeds: map[string]*feed.Feed{
		"/api/v1/nodes":    p.view.nodeFeed,
		"/api/v1/services": p.view.serviceFeed,
		"/apis/discovery.k8s.io/v1/endpointslices": p.view.sliceFeed,
	}}
}
