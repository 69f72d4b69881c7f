package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

// printInstallNotes says what to check before the install command runs.
func printInstallNotes(w io.Writer, r hubapi.Recovery) {
	if r.OldSettings != nil && r.OldCapability < wire.CapabilityVerdict {
		fmt.Fprintf(w, "%s reported only some of its settings. Add any others, such as host-update-command.\n", r.Site)
	}
	if r.Encrypted {
		fmt.Fprintf(w, "The disks of %s were encrypted. Each blank node needs a TPM, --disk-encryption and --disk-recipient, "+
			"or the data ends up on plain disks. Check that the recipient is your key.\n", r.Site)
	}
}

// warn prints new warnings at once, because some can only be corrected by installing again.
func (f *follower) warn(r hubapi.Recovery) {
	for _, warning := range r.Warnings {
		if !slices.Contains(f.warned, warning) {
			f.warned = append(f.warned, warning)
			fmt.Fprintf(f.log, "%s  warning: %s\n", time.Now().Format(time.TimeOnly), warning)
		}
	}
}

// confirmPlainDisks asks a user at a terminal before an encrypted site's data goes to plain disks. A script goes on.
func (f *follower) confirmPlainDisks(r hubapi.Recovery) error {
	if len(r.PlainServers) == 0 || f.terminal == nil {
		return nil
	}
	fmt.Fprint(f.log, "Put the data on plain disks? [y/N] ")
	line, err := bufio.NewReader(f.terminal).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the answer: %w", err)
	}
	if answer := strings.ToLower(strings.TrimSpace(line)); answer == "y" || answer == "yes" {
		f.terminal = nil
		return nil
	}
	err = fmt.Errorf("the %s is not confirmed, and %s has not got the key of the backup", r.Kind, r.To)
	if r.To != r.Site {
		return remedy.Wrap(err, "choose a site that `atoll fleet site list --unencrypted` does not list")
	}
	return remedy.Wrap(err, "uninstall atoll on the new nodes, and repeat this command with --new-token")
}
