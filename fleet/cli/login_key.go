package cli

import (
	"bufio"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"
	xterm "golang.org/x/term"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/loginkey"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

const maxLoginKeyBytes = 4 << 10

// printUserToken writes the token or its login key as the result. Only a terminal also gets the command to paste: a script
// that captures the token often logs standard error.
func printUserToken(s Streams, made hubapi.MadeUserToken, asKey bool) error {
	key := loginkey.Key{Hub: made.URL, Token: made.Token, Pin: made.CAPin}
	result := made.Token
	if asKey {
		result = key.Text()
	}
	fmt.Fprintf(s.Err, "The token of %s is shown only once.\n", made.User)
	if _, err := fmt.Fprintln(s.Out, result); err != nil {
		return err
	}
	if key.Pin != "" && term.IsTerminal(s.Out) && term.IsTerminal(s.Err) {
		fmt.Fprintf(s.Err, "\nTo log in to %s, %s runs this command, which is as secret as the token:\n\n   echo %s | atoll fleet login\n\n", made.URL, made.User, key.Text())
	}
	return nil
}

// loginFromKey reads a login key from standard input, and fetches the CAs that the key pins.
func loginFromKey(c *cli.Context, s Streams) (login, error) {
	if c.IsSet("token-file") || c.IsSet("ca-file") || c.IsSet("ca-hash") || c.String("token") != os.Getenv("ATOLL_FLEET_TOKEN") {
		return login{}, argument.Wrong(remedy.Wrap(errors.New("name one hub"), "add the hub's URL, or pipe a login key into `atoll fleet login` without these flags"))
	}
	text, err := readLoginKey(s)
	if err != nil {
		return login{}, fmt.Errorf("read the login key: %w", err)
	}
	key, err := loginkey.Parse(text)
	if errors.Is(err, loginkey.ErrMissing) {
		return login{}, argument.Wrong(remedy.Wrap(err,
			"paste the command that `atoll fleet user create` prints, or name one hub: atoll fleet login --token-file FILE https://hub.example"))
	}
	if err != nil {
		return login{}, err
	}
	l := login{hub: strings.TrimSuffix(key.Hub, "/"), token: key.Token}
	l.ca, err = enrol.Client{URL: l.hub}.PinnedRoots(c.Context, key.Pin)
	if err != nil {
		return login{}, remedy.Instead(fmt.Errorf("verify the hub's CA: %w", err),
			"check that you can reach %s directly; if the hub has a new CA, ask an administrator for a new key. Your token was not sent", l.hub)
	}
	if hasOtherCA(c.Context, l) {
		l.ca = nil
	}
	return l, nil
}

// hasOtherCA reports whether only the machine's CAs verify the hub, as behind a load balancer with a public certificate.
// A site with a pin trusts those CAs too.
func hasOtherCA(ctx context.Context, l login) bool {
	isUnknown := func(ca []byte) bool {
		_, _, err := verifyLogin(ctx, login{hub: l.hub, ca: ca})
		return errors.As(err, &x509.UnknownAuthorityError{})
	}
	return isUnknown(l.ca) && !isUnknown(nil)
}

func readLoginKey(s Streams) (string, error) {
	if in, ok := s.In.(*os.File); ok && term.IsTerminal(in) {
		fmt.Fprint(s.Err, "Paste your login key: ")
		text, err := xterm.ReadPassword(int(in.Fd()))
		fmt.Fprintln(s.Err)
		return string(text), err
	}
	lines := bufio.NewScanner(io.LimitReader(s.In, maxLoginKeyBytes))
	for lines.Scan() {
		if strings.Contains(lines.Text(), loginkey.Prefix) {
			return lines.Text(), nil
		}
	}
	return "", lines.Err()
}
