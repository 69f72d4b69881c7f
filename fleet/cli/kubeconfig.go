package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clientauthentication "k8s.io/client-go/pkg/apis/clientauthentication/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/yamlfile"
)

func fleetKubeconfig(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "kubeconfig",
		Usage: "write a kubeconfig that lets kubectl and helm reach sites through the hub",
		Description: "Each site is a context. The file holds no secret: it refers to the credentials saved by `atoll fleet login`.\n\n" +
			"Examples:\n\n   atoll fleet kubeconfig --site store-0421 >store.yaml; kubectl --kubeconfig store.yaml get pods -A\n" +
			"   atoll fleet kubeconfig --all --to ~/.kube/fleet; kubectl --kubeconfig ~/.kube/fleet --context store-0421 logs -f deployment/pos",
		Flags: hubFlags(
			&cli.StringSliceFlag{Name: "site", Usage: "site to include; repeatable"},
			&cli.BoolFlag{Name: "all", Usage: "include every site that you may view"},
			cmdline.Selector("the sites to include"),
			&cli.StringFlag{Name: "namespace", Usage: "default namespace of the contexts"},
			&cli.StringFlag{Name: "to", Usage: "file to write; standard output if omitted"},
		),
		Action: func(c *cli.Context) error {
			names := c.StringSlice("site")
			chosen := c.Bool("all") || c.String("sites") != ""
			if (len(names) > 0) == chosen || c.NArg() > 0 {
				return argument.Wrong(remedy.Wrap(errors.New("no sites are selected, or --site is combined with --selector or --all"), "atoll fleet kubeconfig --site NAME, or --selector region=south, or --all"))
			}
			path, err := hubFile(c)
			if err != nil {
				return err
			}
			if chosen {
				h, err := connectHub(c)
				if err != nil {
					return err
				}
				if names, err = siteNames(c, h); err != nil {
					return err
				}
			}
			config, err := sitesConfig(path, names, c.String("namespace"))
			if err != nil {
				return err
			}
			data, err := clientcmd.Write(*config)
			if err != nil {
				return err
			}
			if to := c.String("to"); to != "" {
				if err := writeFile(to, data, 0o600); err != nil {
					return err
				}
				fmt.Fprintf(s.Err, "%d contexts written to %s\n", len(names), to)
				return nil
			}
			_, err = s.Data().Write(data)
			return err
		},
	}
}

// siteNames lists the sites that are chosen by a selector, or all.
func siteNames(c *cli.Context, h *hubclient.Client) ([]string, error) {
	list, err := h.Sites(c.Context, c.String("sites"), "")
	if err != nil {
		return nil, err
	}
	var names []string
	for i := range list {
		names = append(names, list[i].Name)
	}
	if len(names) == 0 {
		return nil, remedy.Wrap(errors.New("there are no such sites, or none that you may see"), "atoll fleet site list")
	}
	return names, nil
}

// sitesConfig makes contexts for sites out of the credentials for the hub in file.
func sitesConfig(file string, names []string, namespace string) (*clientcmdapi.Config, error) {
	login, err := yamlfile.Load(file, func() (*clientcmdapi.Config, error) { return clientcmd.LoadFromFile(file) })
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	current := login.Contexts[login.CurrentContext]
	if current == nil || login.Clusters[current.Cluster] == nil {
		return nil, remedy.Wrap(fmt.Errorf("%s names no hub", file), "log in again with `atoll fleet login`")
	}
	hub := login.Clusters[current.Cluster]
	me := &clientcmdapi.AuthInfo{}
	if known := login.AuthInfos[current.AuthInfo]; known != nil && known.TokenFile != "" {
		me.TokenFile = known.TokenFile
	} else if me.Exec, err = credentialPlugin(file); err != nil {
		return nil, err
	}
	config := clientcmdapi.NewConfig()
	config.AuthInfos["hub"] = me
	for _, name := range names {
		config.Clusters[name] = &clientcmdapi.Cluster{
			Server: siteURL(hub.Server, name), CertificateAuthority: hub.CertificateAuthority, CertificateAuthorityData: hub.CertificateAuthorityData,
			TLSServerName: hub.TLSServerName, ProxyURL: hub.ProxyURL,
		}
		config.Contexts[name] = &clientcmdapi.Context{Cluster: name, AuthInfo: "hub", Namespace: namespace}
	}
	config.CurrentContext = names[0]
	return config, nil
}

// siteURL equals reach.URL, which the client cannot import: that package builds on Linux only.
func siteURL(hub, site string) string {
	return strings.TrimSuffix(hub, "/") + "/sites/" + site + "/k8s"
}

// credentialPlugin makes kubectl run this binary to get the credentials in file.
func credentialPlugin(file string) (*clientcmdapi.ExecConfig, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if file, err = filepath.Abs(file); err != nil {
		return nil, err
	}
	return &clientcmdapi.ExecConfig{
		APIVersion: clientauthentication.SchemeGroupVersion.String(), Command: program, Args: []string{"fleet", "credential", "--kubeconfig", file},
		InteractiveMode: clientcmdapi.NeverExecInteractiveMode, InstallHint: "the atoll binary has moved; run `atoll fleet kubeconfig` again",
	}, nil
}

// fleetCredential is for kubectl, which runs it.
func fleetCredential(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "credential",
		Usage:       "give kubectl the credentials for the hub; kubectl runs it",
		Hidden:      true,
		Description: "Example:\n\n   atoll fleet credential --kubeconfig FILE",
		Flags:       hubFlags(),
		Action: func(c *cli.Context) error {
			config, err := hubConfig(c)
			if err != nil {
				return err
			}
			if err := rest.LoadTLSFiles(config); err != nil {
				return err
			}
			token := config.BearerToken
			if config.BearerTokenFile != "" {
				data, err := os.ReadFile(config.BearerTokenFile)
				if err != nil {
					return fmt.Errorf("read the token: %w", err)
				}
				token = string(data)
			}
			return json.NewEncoder(s.Out).Encode(clientauthentication.ExecCredential{
				TypeMeta: metav1.TypeMeta{Kind: "ExecCredential", APIVersion: clientauthentication.SchemeGroupVersion.String()},
				Status:   &clientauthentication.ExecCredentialStatus{Token: token, ClientCertificateData: string(config.CertData), ClientKeyData: string(config.KeyData)},
			})
		},
	}
}
