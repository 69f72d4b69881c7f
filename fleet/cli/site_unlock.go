package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"
	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// unlockWithin is several times the pause between a locked node's requests.
const unlockWithin = 90 * time.Second

func siteUnlock(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "unlock",
		Usage:     "unlock a server's encrypted disk with the owner's key, as after its TPM was cleared",
		ArgsUsage: "SITE[/NODE]",
		Description: "With only a site, the command lists the servers that ask to be unlocked. Have the code read from the\n" +
			"locked machine's status page: only the code shows that the request comes from the machine in the shop.\n" +
			"The hub learns neither the owner's key nor the disk's. You must be an admin of the site.\n\n" +
			"Examples:\n\n   atoll fleet site unlock store-0421\n" +
			"   atoll fleet site unlock store-0421/n2 --code 7k2m-x9fq-04tb-hw3e --key owner.key",
		Flags: hubFlags(
			&cli.StringFlag{Name: "code", Usage: "the unlock code that the machine shows"},
			&cli.StringFlag{Name: "key", Usage: "file with the owner's secret age key; it does not leave this machine", TakesFile: true},
		),
		Action: func(c *cli.Context) error {
			target, err := oneArgument(c, "site, or one node as SITE/NODE")
			if err != nil {
				return err
			}
			site, node, _ := strings.Cut(target, "/")
			code, keyFile := c.String("code"), c.String("key")
			if node+code+keyFile != "" && (node == "" || code == "" || keyFile == "") {
				return argument.Wrong(remedy.Wrap(errors.New("an unlock needs SITE/NODE, --code and --key"),
					"have the code read from the locked machine's status page, http://ADDRESS:6443/"))
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			locked, err := h.LockedNodes(c.Context, site)
			if err != nil {
				return err
			}
			if locked = slices.DeleteFunc(locked, func(w diskkey.Waiting) bool { return w.Unlocked }); node == "" {
				return printLocked(s.Out, site, locked)
			}
			petition, err := choosePetition(locked, site, node, code)
			if err != nil {
				return err
			}
			grant, err := grantFor(petition, keyFile)
			if err != nil {
				return err
			}
			if err := h.Unlock(c.Context, site, diskkey.Approval{Code: code, Grant: grant}); err != nil {
				return err
			}
			_, _ = fmt.Fprintf(s.Err, "waiting for %s to fetch its key\n", target)
			if err := awaitOutcome(c.Context, h, site, code); err != nil {
				return err
			}
			_, err = fmt.Fprintf(s.Out, "%s is unlocked and starts; it seals its key with its TPM again\n", target)
			return err
		},
	}
}

func printLocked(w io.Writer, site string, locked []diskkey.Waiting) error {
	var text strings.Builder
	if len(locked) == 0 {
		fmt.Fprintf(&text, "no machine of %s asks to be unlocked\n", site)
	}
	for _, l := range locked {
		fmt.Fprintf(&text, "%s/%s asks from %s since %s: %s\n", site, l.Node, l.From, l.Since.UTC().Format(time.RFC3339), wire.OneLine(l.Cause))
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// choosePetition computes the codes itself, because the hub is not trusted with the disk's key.
func choosePetition(locked []diskkey.Waiting, site, node, code string) (diskkey.Petition, error) {
	i := slices.IndexFunc(locked, func(w diskkey.Waiting) bool { return w.HasCode(site, code) })
	switch {
	case i >= 0 && locked[i].Node == node:
		return locked[i].Petition, nil
	case i >= 0:
		return diskkey.Petition{}, remedy.Wrap(fmt.Errorf("that code belongs to node %s, not to %s", locked[i].Node, node),
			"check which machine the code was read from")
	case slices.ContainsFunc(locked, func(w diskkey.Waiting) bool { return w.Node == node }):
		return diskkey.Petition{}, remedy.Wrap(fmt.Errorf("the machine that asks as %s/%s has another code", site, node),
			"have the code read again, since a restart changes it; if it still differs, the request comes from another machine")
	}
	return diskkey.Petition{}, remedy.Wrap(fmt.Errorf("no machine asks to be unlocked as %s/%s", site, node),
		"check the names and the machine's uplink, and wait until `atoll fleet site show %s` no longer lists the node as ready", site)
}

func grantFor(p diskkey.Petition, keyFile string) ([]byte, error) {
	file, err := os.Open(keyFile)
	if err != nil {
		return nil, fmt.Errorf("read the owner's key: %w", err)
	}
	defer func() { _ = file.Close() }() // only read
	identities, err := age.ParseIdentities(io.LimitReader(file, maxKeyFileBytes))
	if err != nil { // not wrapped, because the error may quote the key
		return nil, remedy.Wrap(fmt.Errorf("%s holds no secret age key", keyFile), "give the file that age-keygen wrote")
	}
	plain, err := age.Decrypt(armor.NewReader(bytes.NewReader(p.OwnerFile)), identities...)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, remedy.Wrap(fmt.Errorf("%s is not the key to the disk of %s", keyFile, p.Node),
			"use the secret key of a disk-recipient with which the node was installed")
	}
	var text []byte
	if err == nil {
		text, err = io.ReadAll(plain)
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt the owner.age of %s: %w", p.Node, err)
	}
	return p.Grant(text)
}

func awaitOutcome(ctx context.Context, h *hubclient.Client, site, code string) error {
	for began := time.Now(); time.Since(began) < unlockWithin && retry.Sleep(ctx, time.Second); {
		locked, err := h.LockedNodes(ctx, site)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(locked, func(w diskkey.Waiting) bool { return w.HasCode(site, code) })
		switch {
		case i < 0:
			return remedy.Wrap(errors.New("the machine has restarted, and is still locked"), "repeat the command with its new code")
		case locked[i].Unlocked:
			return nil
		case locked[i].Failure != "":
			return remedy.Wrap(fmt.Errorf("the machine is still locked: %s", wire.OneLine(locked[i].Failure)), "replace the node with a spare")
		}
	}
	return remedy.Wrap(errors.New("the machine has not confirmed the unlock"), "check `atoll fleet site show %s`, and the machine's uplink", site)
}
