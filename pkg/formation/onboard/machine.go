// Package onboard turns a blank machine into a server once an operator has approved its code (see package spare).
//
// The machine keeps its private key in Dir/key, so the code survives a reboot. After the hub's installer has succeeded,
// the machine writes Dir/installed, tells the hub, and deletes the key. Each step is repeated after a power cut.
package onboard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/contract/spare"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// Machine is a spare that waits for approval.
type Machine struct {
	Hub          string
	HTTP         *http.Client
	Dir, DataDir string
	CodeOf       func(keyHash string) string
	Poll         time.Duration
	Screen       io.Writer

	shown string
}

// Run returns when the node is installed. Run retries every failure but those of its own files, because nobody at the
// site can log in.
func (m *Machine) Run(ctx context.Context) error {
	keyFile, doneFile := filepath.Join(m.Dir, "key"), filepath.Join(m.Dir, "installed")
	if !exists(doneFile) || exists(keyFile) {
		key, err := m.loadKey(keyFile)
		if err != nil {
			return err
		}
		if !exists(doneFile) {
			grant, err := m.awaitInstalled(ctx, key)
			if err != nil {
				return err
			}
			if err := atomicfile.Write(doneFile, fmt.Appendf(nil, "server %s of %s", grant.Node, grant.Site), 0o600); err != nil {
				return err
			}
		}
		if err := m.leave(ctx, key); err != nil {
			return err
		}
		if err := os.Remove(keyFile); err != nil {
			return err
		}
	}
	place, err := os.ReadFile(doneFile)
	if err == nil {
		m.show("This machine is installed as %s. Leave it switched on.", place)
	}
	return err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (m *Machine) loadKey(file string) (*age.X25519Identity, error) {
	text, err := os.ReadFile(file)
	if err == nil {
		return age.ParseX25519Identity(string(text))
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, remedy.Wrap(err, "run this with sudo")
	}
	if exists(m.DataDir+"/server/tls") || exists(m.DataDir+"/agent/tls") || exists(m.DataDir+".vault") {
		return nil, remedy.Wrap(fmt.Errorf("this machine has a node's data in %s", m.DataDir), "use a blank machine, or uninstall the node first")
	}
	if err := errors.Join(os.MkdirAll(m.Dir, 0o700), atomicfile.SyncDir(filepath.Dir(m.Dir))); err != nil {
		return nil, remedy.Wrap(err, "run this with sudo")
	}
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, err
	}
	return key, atomicfile.Write(file, []byte(key.String()), 0o600)
}

func (m *Machine) awaitInstalled(ctx context.Context, key *age.X25519Identity) (spare.Grant, error) {
	checkIn := spare.CheckIn{Recipient: key.Recipient().String(), Hardware: hardware()}
	code := m.CodeOf(spare.KeyHash(checkIn.Recipient))
	var failed []byte
	var retryAt time.Time // each attempt may download the binary again
	for failures := 0; ctx.Err() == nil; {
		switch sealed, err := m.checkIn(ctx, checkIn); {
		case err != nil:
			m.show("Code: %s\n\nNo contact with %s. Check the network cable and the router.\n%v", code, m.Hub, err)
		case sealed == nil:
			m.show("Code: %s\n\nGive this code to your support desk. Waiting for approval.", code)
		case !bytes.Equal(sealed, failed) || time.Now().After(retryAt):
			grant, err := spare.Open(sealed, key)
			if err == nil {
				m.show("Approved for %s. Installing; this takes a few minutes.", grant.Site)
				err = m.install(ctx, grant)
			}
			if err == nil {
				return grant, nil
			}
			failed, retryAt, checkIn.Problem = sealed, time.Now().Add(retry.Delay(3*m.Poll, time.Hour, failures)), err.Error()
			failures++
			fallthrough
		default:
			m.show("Code: %s\n\nThe installation failed and will be repeated.\n%s", code, checkIn.Problem)
		}
		retry.Sleep(ctx, retry.Delay(m.Poll, m.Poll, 0))
	}
	return spare.Grant{}, ctx.Err()
}

// leave makes the hub delete the grant.
func (m *Machine) leave(ctx context.Context, key *age.X25519Identity) error {
	for {
		_, err := m.checkIn(ctx, spare.CheckIn{Recipient: key.Recipient().String(), Installed: true})
		if err == nil || !retry.Sleep(ctx, m.Poll) {
			return err
		}
	}
}

func (m *Machine) show(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); text != m.shown {
		m.shown = text
		fmt.Fprintf(m.Screen, "\n---------------- atoll ----------------\n%s\n", text)
	}
}
