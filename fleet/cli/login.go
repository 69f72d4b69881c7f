package cli

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/cli/loginkey"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetLogin(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "login",
		Usage:     "save a hub's URL and your token for the other commands and for kubectl",
		ArgsUsage: "[URL]",
		Description: "Without a URL, the command reads a login key from standard input. `atoll fleet user create` prints that key, which holds\n" +
			"the hub's URL, a pin of its CA and your token. The CA is saved as hub-ca.crt beside the kubeconfig.\n\n" +
			"With a URL and no token, the command prints a code that you confirm in a browser, if the hub has single sign-on.\n" +
			"If no public CA signed the hub's certificate, pass the hub's CA with\n" +
			"--ca-file, or its fingerprint with --ca-hash. On the hub's machine, print the fingerprint with\n`openssl x509 -noout -fingerprint -sha256 -in DATA-DIR/server/tls/server-ca.crt`.\n\n" +
			"Examples:\n\n   echo atolluser1... | atoll fleet login\n   atoll fleet login https://hub.example\n   atoll fleet login https://hub.example --token-file ~/hub-token --ca-file hub-ca.crt",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "token", Usage: "your user token", EnvVars: []string{"ATOLL_FLEET_TOKEN"}},
			&cli.StringFlag{Name: "token-file", Usage: "file that holds your user token"},
			&cli.StringFlag{Name: "ca-file", Usage: "file that holds the hub's CA certificate"},
			&cli.StringFlag{Name: "ca-hash", Usage: "SHA-256 fingerprint of the hub's CA certificate, in hex"},
			&cli.BoolFlag{Name: "additional", Usage: "keep your present login, and save this one for moving sites to or from this hub"},
		},
		Action: func(c *cli.Context) error {
			read := loginFromFlags
			if c.NArg() == 0 {
				read = loginFromKey
			}
			l, err := read(c, s)
			if err != nil {
				return err
			}
			h, who, err := verifyLogin(c.Context, l) // first, so that a mistake does not replace a login that works
			if err != nil {
				return err
			}
			path, err := loginFile()
			if c.Bool("additional") {
				path, err = additionalLoginFile(l.hub)
			}
			if err == nil {
				err = saveLogin(path, l)
			}
			if err != nil {
				return err
			}
			fmt.Fprintf(s.Err, "logged in to %s as %s; kubectl works with KUBECONFIG=%s\n", l.hub, who.User, path)
			printTeams(c.Context, s.Err, h, who.Teams)
			return nil
		},
	}
}

// login is what `atoll fleet login` saves.
type login struct {
	hub, token string
	ca         []byte // PEM, or nil for the system's trust store
}

func loginFromFlags(c *cli.Context, s Streams) (login, error) {
	name, err := oneArgument(c, "hub")
	if err != nil {
		return login{}, err
	}
	if strings.Contains(name+c.String("token"), loginkey.Prefix) {
		return login{}, argument.Wrong(remedy.Wrap(errors.New("a login key is read only from standard input, which other users of this machine cannot see"),
			"echo KEY | atoll fleet login"))
	}
	l := login{hub: strings.TrimSuffix(name, "/"), token: c.String("token")}
	if u, err := url.Parse(l.hub); err != nil || u.Scheme != "https" || u.Host == "" {
		return l, argument.Wrong(remedy.Wrap(fmt.Errorf("%q is not an HTTPS URL", l.hub), "write it like https://hub.example"))
	}
	if file := c.String("token-file"); file != "" {
		data, err := os.ReadFile(file)
		if err != nil {
			return l, err
		}
		l.token = string(data)
	}
	l.token = strings.TrimSpace(l.token)
	if l.token == "" && (c.IsSet("token") || c.IsSet("token-file")) { // a script must not wait for a browser
		return l, argument.Wrong(remedy.Wrap(errors.New("no token is given"), "give --token or --token-file; an administrator creates one with `atoll fleet user create NAME`"))
	}
	l.ca, err = hubCA(c.Context, l.hub, c.String("ca-file"), c.String("ca-hash"))
	if err == nil && l.token == "" {
		l.token, err = loginByCode(c.Context, s, l.hub, l.ca)
	}
	return l, err
}

// hubCA returns the hub's CA in PEM, or nil to use the system's trust store.
func hubCA(ctx context.Context, hub, file, hash string) ([]byte, error) {
	if file != "" {
		return os.ReadFile(file)
	}
	if hash == "" {
		return nil, nil
	}
	want := strings.ToLower(strings.ReplaceAll(hash, ":", ""))
	// What is fetched without knowing from whom is compared with the hash, and used only if it is the one.
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}, Timeout: hubclient.Timeout} //nolint:gosec // see above
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, hub+"/ca.crt", nil)
	if err != nil {
		return nil, err
	}
	answer, err := client.Do(r)
	if err != nil {
		return nil, fmt.Errorf("fetch the hub's CA: %w", err)
	}
	defer answer.Body.Close()
	data, err := io.ReadAll(io.LimitReader(answer.Body, 64<<10))
	if err != nil {
		return nil, fmt.Errorf("fetch the hub's CA: %w", err)
	}
	block, _ := pem.Decode(data)
	if block == nil {
		return nil, errors.New("fetch the hub's CA: the response is not a certificate")
	}
	if sum := sha256.Sum256(block.Bytes); hex.EncodeToString(sum[:]) != want {
		return nil, remedy.Wrap(errors.New("the hub's CA does not match --ca-hash"), "check the fingerprint on the hub's machine; if you typed it correctly, the connection is being intercepted")
	}
	return pem.EncodeToMemory(block), nil
}

func saveLogin(path string, l login) error {
	config := clientcmdapi.NewConfig()
	config.Clusters["hub"] = &clientcmdapi.Cluster{Server: l.hub, CertificateAuthorityData: bytes.TrimSpace(l.ca)}
	// In a file of its own, to which the kubeconfigs of sites point: a new login is one for all of them.
	secret := tokenFileOf(path)
	config.AuthInfos["me"] = &clientcmdapi.AuthInfo{TokenFile: secret}
	config.Contexts["hub"] = &clientcmdapi.Context{Cluster: "hub", AuthInfo: "me"}
	config.CurrentContext = "hub"
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := writeFile(secret, []byte(l.token), 0o600); err != nil {
		return fmt.Errorf("save the token: %w", err)
	}
	if err := saveCA(path, l.ca); err != nil {
		return err
	}
	return clientcmd.WriteToFile(*config, path)
}

// saveCA keeps the hub's CA as a file, for Git, curl and registry clients. Without a CA it removes that of an earlier login.
func saveCA(kubeconfig string, ca []byte) (err error) {
	if len(ca) == 0 {
		err = os.RemoveAll(caFileOf(kubeconfig))
	} else {
		err = writeFile(caFileOf(kubeconfig), fmt.Appendf(nil, "%s\n", bytes.TrimSpace(ca)), 0o644)
	}
	if err != nil {
		return fmt.Errorf("save the hub's CA: %w", err)
	}
	return nil
}

func caFileOf(kubeconfig string) string {
	return filepath.Join(filepath.Dir(kubeconfig), "hub-ca.crt")
}

func tokenFileOf(kubeconfig string) string {
	return filepath.Join(filepath.Dir(kubeconfig), "hub.token")
}

// verifyLogin asks the hub for a token's user, and returns a client with that token.
func verifyLogin(ctx context.Context, l login) (*hubclient.Client, hubapi.Identity, error) {
	h, err := hubclient.New(&rest.Config{Host: l.hub, BearerToken: l.token, TLSClientConfig: rest.TLSClientConfig{CAData: l.ca}})
	if err != nil {
		return nil, hubapi.Identity{}, err
	}
	who, err := identify(ctx, h)
	if errors.As(err, &x509.UnknownAuthorityError{}) {
		err = remedy.Instead(err, "pass the hub's CA with --ca-file or --ca-hash")
	}
	return h, who, err
}
