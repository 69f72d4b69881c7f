// Package session defines shells, tunnels and reboots through the hub, for the fleet client, the hub and the nodes.
//
// A session is one stream (package stream) whose handshake carries a Request. The hub checks the user's grants, and the
// node checks its own allow list; each keeps its own audit log and its own expiry timer. A tunnel's stream is the TCP
// connection's bytes. A shell or a reboot exchanges messages (message.go), and does nothing before the hub sends Start.
package session

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/remedy"
)

// Kind is what a session does. A Grant lists the kinds that it allows.
type Kind string

// The kinds.
const (
	Shell  Kind = "shell"
	Tunnel Kind = "tunnel"
	Reboot Kind = "reboot"
	// Recover is a step of a recovery from quorum loss. The node's Stdout is a series of survivor.Report.
	Recover Kind = "recover"
	// Backups and Restore carry a command of `atoll backup`. The node's Stdout is a series of command.Response, which
	// hold no data of a volume. Backups changes no claim, and so needs only a role: see Request.Role.
	Backups Kind = "backups"
	Restore Kind = "restore"
)

// Role is the lowest role, of a Grant and of a site's hub-reach, that allows the kind. A root shell controls the site.
func (k Kind) Role() string {
	if k == Tunnel || k == Reboot || k == Restore || k == Backups {
		return "operator"
	}
	return "admin"
}

// Includes reports whether a right to this kind gives the other one too. Root in a shell can recover and restore anyway.
func (k Kind) Includes(other Kind) bool {
	return k == other || (k == Shell && (other == Recover || other == Restore))
}

// Role is the role of the request's kind, or viewer for a request that only lists.
func (r Request) Role() string {
	if r.Kind == Backups && (r.Backup.Operation == command.List || r.Backup.Operation == command.Restores) {
		return "viewer"
	}
	return r.Kind.Role()
}

// KindOf returns the kind of session that carries an operation on backups, or "" if the hub may not ask for it.
func KindOf(operation string) Kind {
	switch operation {
	case command.List, command.Restores, command.Now, command.Verify:
		return Backups
	case command.Restore, command.Replace, command.Undo, command.Discard:
		return Restore
	}
	return ""
}

// Limits of a request.
const (
	DefaultLifetime = time.Hour
	MaxLifetime     = 12 * time.Hour
	MaxReasonBytes  = 500
	MaxCommandBytes = 4 << 10
)

// Streams of sessions are pinged this often, and end after this much silence.
const (
	PingEvery   = 20 * time.Second
	PingTimeout = time.Minute
)

// Causes for which a session is ended.
var (
	ErrExpired = errors.New("the session has expired")
	ErrRevoked = errors.New("access was revoked")
)

// Request opens a session.
type Request struct {
	Kind   Kind          `json:"kind"`
	Node   string        `json:"node,omitempty"` // without one, a tunnel or a look at a recovery is served by any server
	Reason string        `json:"reason"`
	For    time.Duration `json:"for"` // a duration, because a node's clock may be the thing to repair

	Target string `json:"target,omitempty"` // of a tunnel, as HOST:PORT
	// Hold checks a tunnel's target without connecting to it. A listener keeps such a session open to learn when its
	// access ends.
	Hold bool `json:"hold,omitempty"`

	Command  string    `json:"command,omitempty"`  // for the shell's -c; a login shell when empty
	Terminal *Terminal `json:"terminal,omitempty"` // nil for pipes

	Force  bool `json:"force,omitempty"` // reboot a node that the site cannot spare
	DryRun bool `json:"dryRun,omitempty"`

	Recovery survivor.Request `json:"recovery,omitzero"`
	Backup   command.Request  `json:"backup,omitzero"`

	// The hub sets these.
	ID   string `json:"id,omitempty"`
	User string `json:"user,omitempty"`
	// Notes are what a reboot will interrupt. The server that assessed the reboot sets them.
	Notes []string `json:"notes,omitempty"`
}

// Terminal is the user's terminal.
type Terminal struct {
	Type string `json:"type,omitempty"` // TERM
	Size
}

// Size is a terminal's size in characters.
type Size struct {
	Columns uint16 `json:"columns"`
	Rows    uint16 `json:"rows"`
}

var (
	hostName     = regexp.MustCompile(`\A[a-z0-9]([a-z0-9_.-]{0,251}[a-z0-9])?\z`)
	terminalType = regexp.MustCompile(`\A[A-Za-z0-9._+-]{0,64}\z`)
)

// Check returns what is wrong with a request.
func (r Request) Check() error {
	switch {
	case !slices.Contains([]Kind{Shell, Tunnel, Reboot, Recover, Backups, Restore}, r.Kind):
		return fmt.Errorf("unknown kind of session %.20q", r.Kind)
	case strings.TrimSpace(r.Reason) == "" && r.Kind != Backups:
		return remedy.Wrap(errors.New("a session needs a reason"), `add one for the audit logs, such as --reason "ticket 4711"`)
	case len(r.Reason) > MaxReasonBytes || !utf8.ValidString(r.Reason) || strings.ContainsFunc(r.Reason, unicode.IsControl):
		return fmt.Errorf("the reason must be one line of at most %d bytes", MaxReasonBytes)
	case r.For <= 0 || r.For > MaxLifetime:
		return remedy.Wrap(fmt.Errorf("a session cannot last %s", r.For), "use --for with up to 12h")
	case r.Kind == Backups, r.Kind == Restore:
		return r.checkBackup()
	case r.Node == "" && r.Kind != Tunnel && (r.Kind != Recover || r.Recovery.Begin):
		return remedy.Wrap(fmt.Errorf("a %s needs a node", r.Kind), "write SITE/NODE; `atoll fleet site show SITE` lists the nodes")
	case r.Node != "" && !hostName.MatchString(r.Node):
		return fmt.Errorf("%.80q is not the name of a node", r.Node)
	case len(r.Command) > MaxCommandBytes || !utf8.ValidString(r.Command) || strings.ContainsRune(r.Command, 0):
		return remedy.Wrap(fmt.Errorf("the command must be text of at most %d bytes", MaxCommandBytes), "send a script to `sh` on standard input")
	case r.Terminal != nil && !terminalType.MatchString(r.Terminal.Type):
		return remedy.Wrap(fmt.Errorf("%.80q is not a terminal type", r.Terminal.Type), "set TERM=xterm")
	case r.Kind == Tunnel:
		_, _, err := SplitTarget(r.Target)
		return err
	case r.Target != "":
		return fmt.Errorf("a %s has no target", r.Kind)
	case r.DryRun && (r.Recovery.Begin || r.Recovery.Use != ""):
		return errors.New("a dry run neither begins a recovery nor chooses")
	}
	return r.Recovery.Use.Check()
}

// checkBackup keeps a right to its operations, and free text out of the site's history.
func (r Request) checkBackup() error {
	b := r.Backup
	if KindOf(b.Operation) != r.Kind || r.Node != "" || r.DryRun || (b.DryRun && b.Operation == command.Restore) || (b.DryRun && r.Kind == Backups) {
		return fmt.Errorf("a session of the kind %s cannot carry this request for %.20q", r.Kind, b.Operation)
	}
	for _, name := range []string{b.Namespace, b.Claim, b.To, b.Class, strings.ToLower(b.Backup), b.ID, b.Of} {
		if name != "" && !hostName.MatchString(name) {
			return fmt.Errorf("%.80q is not a valid name", name)
		}
	}
	return nil
}

// SplitNode splits SITE/NODE. node is empty for a plain SITE.
func SplitNode(text string) (site, node string, err error) {
	site, node, hasNode := strings.Cut(text, "/")
	if !hostName.MatchString(site) || (hasNode && !hostName.MatchString(node)) {
		return "", "", remedy.Wrap(fmt.Errorf("%.80q does not name a site or a node", text), "write SITE/NODE in lower case, such as store-0421/n2")
	}
	return site, node, nil
}

// SplitTarget splits HOST:PORT. The host is an IP address, or a name in lower case without a final dot.
func SplitTarget(target string) (host string, port uint16, err error) {
	host, portText, err := net.SplitHostPort(target)
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	number, portErr := strconv.ParseUint(portText, 10, 16)
	if err != nil || portErr != nil || number == 0 || (net.ParseIP(host) == nil && !hostName.MatchString(host)) {
		return "", 0, remedy.Wrap(fmt.Errorf("%.80q is not a target", target), "write HOST:PORT, such as 192.168.1.50:80 or db.shop.svc:5432")
	}
	return host, uint16(number), nil
}

const headerRequest = "Atoll-Session"

// Header returns the handshake's header.
func (r Request) Header() http.Header {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // commands are full of < > &, and headers are limited
	_ = encoder.Encode(r)        // strings and numbers always encode
	return http.Header{headerRequest: {base64.StdEncoding.EncodeToString([]byte(text.String()))}}
}

// ParseRequest reads and checks the request in a handshake's header.
func ParseRequest(h http.Header) (r Request, err error) {
	data, err := base64.StdEncoding.DecodeString(h.Get(headerRequest))
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil {
		return Request{}, fmt.Errorf("read the header %s: %w", headerRequest, err)
	}
	return r, r.Check()
}

// Facts describe a request in both audit logs. They leave out the command, whose arguments may be secrets.
func (r Request) Facts() []any {
	facts := []any{"session", r.ID, "kind", r.Kind, "node", r.Node, "reason", r.Reason, "for", r.For.Round(time.Second).String()}
	switch r.Kind {
	case Tunnel:
		facts = append(facts, "target", r.Target, "listener", r.Hold)
	case Reboot:
		facts = append(facts, "force", r.Force, "dryRun", r.DryRun)
	case Recover:
		facts = append(facts, "begin", r.Recovery.Begin, "use", string(r.Recovery.Use), "dryRun", r.DryRun)
	case Backups:
		facts = append(facts, "operation", r.Backup.Operation)
	case Restore:
		facts = append(facts, r.OrderFacts()...)
	}
	return facts
}

// OrderFacts is the part of Facts that says what a Restore does.
func (r Request) OrderFacts() []any {
	b := r.Backup
	return []any{"operation", b.Operation, "claim", b.Namespace + "/" + b.Claim, "backup", b.Backup, "to", b.To, "dryRun", b.DryRun}
}
