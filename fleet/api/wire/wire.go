// Package wire is what a site and the hub say to each other: paths, documents, digests and signatures.
//
// It stands on the standard library alone, so that both sides, the simulator and tests of the protocol share it. Everything here comes
// from the other side of a network: decoding is bounded, strict about what is used, and lets through fields that a newer version added.
//
// The exchange is level-triggered. A site says in its Hello what it has; the hub answers with the generation that the site should have; the
// site fetches Desired and the blobs that it lacks, unless the answer has a Patch, and reports what changed. Nothing is replayed after a cut.
package wire

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
)

// Version is the number of this protocol. Sites send it and no hub reads it: features are gated by Capability.
const Version = 1

// Paths that a site asks the hub for. Those of the first group are ordinary HTTPS, the others go over the channel.
const (
	PathEnrol   = "/v1/enrol"
	PathRenew   = "/v1/renew"
	PathTrust   = "/v1/trust"
	PathChannel = "/v1/channel"
	PathVouch   = "/v1/vouch" // POST a Vouch, with the site's certificate

	PathHello   = "/v1/hello"
	PathDesired = "/v1/desired"
	PathBlobs   = "/v1/blobs/" // + digest
	PathReport  = "/v1/report"
	PathParcel  = "/v1/blobs/parcel" // many blobs in one answer
)

// Paths that the hub asks a site for.
const (
	PathPoke  = "/v1/poke"      // there is a new generation
	PathReach = "/v1/reach/k8s" // + path of the site's Kubernetes API, as the person whom the headers below name
)

// Headers of a request below PathReach: on whose behalf it is. A site believes them because they come from the hub.
const (
	HeaderReachUser    = "Atoll-Reach-User"    // escaped as a query is
	HeaderReachRole    = "Atoll-Reach-Role"    // viewer, operator, admin
	HeaderReachSession = "Atoll-Reach-Session" // by which both audit logs name it
)

// Headers of requests for blobs, and of the upgrade to a channel.
const (
	HeaderHave  = "Atoll-Have"  // digests, separated by commas, that may be the dictionary of the answer
	HeaderHello = "Atoll-Hello" // base64 of a Hello
	HeaderNonce = "Atoll-Nonce" // what a Proof must sign, from the hub
	HeaderProof = "Atoll-Proof" // base64 of a Proof
)

// Limits of documents, in bytes. Who sends more is cut off.
const (
	MaxHello    = 8 << 10
	MaxReport   = 4 << 20
	MaxVouch    = 64 << 10
	MaxDesired  = 4 << 20
	MaxEnvelope = MaxDesired*4/3 + 4<<10
	MaxBundle   = 64 << 20
	MaxText     = 400 // characters of an app's text
	MaxApps     = 1000
	MaxSecrets  = 1 << 20 // of one app, sealed
)

// Digest names content: "sha256:" and 64 hexadecimal digits in lower case.
type Digest string

const digestPrefix = "sha256:"

// DigestOf returns the digest of data.
func DigestOf(data []byte) Digest {
	sum := sha256.Sum256(data)
	return Digest(digestPrefix + hex.EncodeToString(sum[:]))
}

// Valid tells whether d has the form of a digest.
func (d Digest) Valid() bool {
	h, ok := strings.CutPrefix(string(d), digestPrefix)
	if !ok || len(h) != 2*sha256.Size {
		return false
	}
	for _, c := range []byte(h) {
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return true
}

// Hex is the part after the colon; it is safe as the name of a file when d is valid.
func (d Digest) Hex() string { return strings.TrimPrefix(string(d), digestPrefix) }

// Short is enough of d for a person.
func (d Digest) Short() string { return d.Hex()[:min(12, len(d.Hex()))] }

var namePattern = regexp.MustCompile(`\A[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?\z`)

// ValidName tells whether s can name a site or an app.
func ValidName(s string) bool { return namePattern.MatchString(s) }

// Hello is what a site says when its channel is open, and from time to time.
type Hello struct {
	Site     string   `json:"site"`
	Node     string   `json:"node"`
	Epoch    uint64   `json:"epoch"` // term of the site's datastore: of two sessions the one with the higher epoch counts
	Versions Versions `json:"versions"`
	// Generation is of the Desired that the site has accepted; 0 when it has none.
	Generation int64 `json:"generation"`
	// States is the StatesHash of what the site has reported. The hub that has others asks for all.
	States Digest `json:"states,omitempty"`
	// Patches tells that the site reads Welcome.Patch.
	Patches bool      `json:"patches,omitempty"`
	Time    time.Time `json:"time"`
}

// Versions say what runs on a site.
type Versions struct {
	Atoll      string `json:"atoll,omitempty"`
	Kubernetes string `json:"kubernetes,omitempty"`
	Wire       int    `json:"wire"`
	// Capability is the level of the site's agent: see the constant Capability.
	Capability int `json:"capability,omitempty"`
	// Adopted is set by an agent that runs as a pod in a cluster which atoll does not run.
	Adopted bool `json:"adopted,omitempty"`
}

// Welcome is the answer to a Hello.
type Welcome struct {
	Generation int64 `json:"generation"` // that the site should have; fetch Desired when it is not the one held
	// ReconnectOver is over how many seconds sites spread their return when the hub goes away.
	ReconnectOver int `json:"reconnectOver,omitempty"`
	// Keepalive bounds in seconds what the site may learn; zero leaves them alone.
	KeepaliveMin int `json:"keepaliveMin,omitempty"`
	KeepaliveMax int `json:"keepaliveMax,omitempty"`
	// BytesPerSecond is the site's budget for blobs; 0 is no limit.
	BytesPerSecond int64 `json:"bytesPerSecond,omitempty"`
	// Report tells that the hub wants the states of all apps.
	Report bool      `json:"report,omitempty"`
	Time   time.Time `json:"time"`
	// Patch, if there is one, may spare the site to fetch anything.
	Patch *Patch `json:"patch,omitempty"`
	// Orders tells the site to ask for its Orders before it fetches anything else.
	Orders bool `json:"orders,omitempty"`
	// Kept tells the site that the hub understands statuses for which AppStatus.Kept holds.
	Kept bool `json:"kept,omitempty"`
	// HostUpdate is set while the site may update its hosts.
	HostUpdate *HostUpdate `json:"hostUpdate,omitempty"`
}

// Patch is a Desired and its bundles as their difference from those that a site has: its length follows what changes and the secrets, not the number of apps.
// It has the same apps with the same variables. The site puts the Desired together (package content), and fetches it if the signature is not of that.
type Patch struct {
	Release   string            `json:"release"`
	Commit    string            `json:"commit"`
	IssuedAt  time.Time         `json:"issuedAt"`
	Deltas    map[string][]byte `json:"deltas"`            // by app: a zstd frame of its new bundle, with the old one as dictionary
	Secrets   map[string][]byte `json:"secrets,omitempty"` // by app: App.Secrets
	Signature []byte            `json:"signature"`
	KeyID     string            `json:"keyID"`
	// Activations holds App.Activation by app, where that is not the default. The Schedule stays as it is.
	Activations map[string]Activation `json:"activations,omitempty"`
	// KeepSecrets tells the site to keep the secrets of the apps whose bundle stays.
	KeepSecrets bool `json:"keepSecrets,omitempty"`
	// CarrySecrets tells the site that the signed Desired is partial: it has only the secrets in
	// this patch. The others have not changed, even where the bundle has, and the site adds them (secrets.Carry).
	CarrySecrets bool `json:"carrySecrets,omitempty"`
	// Origins replaces Desired.Origins.
	Origins map[string]Origin `json:"origins,omitempty"`
}

// Poke tells a site that the hub has something new for it. It does not say what: on a line that is cut it may arrive minutes later, when that
// release has been halted.
type Poke struct {
	Generation int64 `json:"generation"`
	// Reconnect, when set, asks the site to come back after that many seconds, because this hub is about to stop.
	Reconnect int `json:"reconnect,omitempty"`
}

// Desired is what a site should run. It is small; bundles are named by digest.
type Desired struct {
	Site       string    `json:"site"`
	Generation int64     `json:"generation"` // counts up for each site
	Release    string    `json:"release"`
	Commit     string    `json:"commit"`
	Apps       []App     `json:"apps"`
	IssuedAt   time.Time `json:"issuedAt"`
	// Schedule is nil for a site without windows and freezes.
	Schedule *Schedule `json:"schedule,omitempty"`
	// Removals holds, by name, the Activation of removing an app that is not in Apps, where that is not the default.
	Removals map[string]Activation `json:"removals,omitempty"`
	// Retries holds, by app, the number of the last request to try a rolled-back release or removal again. The site
	// acts once on each higher number. A Patch leaves Retries as they are.
	Retries map[string]int64 `json:"retries,omitempty"`
	// Origins says, by app, where a change or a removal comes from. An entry lasts only until the site has accepted it.
	Origins map[string]Origin `json:"origins,omitempty"`
	// JoinedSecrets takes the place of every App.Secrets, and only for a site that has asked with QueryJoinedSecrets.
	// The site divides it among the apps (secrets.Split) before it stores the document.
	JoinedSecrets []byte `json:"joinedSecrets,omitempty"`
}

// App is one app of a Desired.
type App struct {
	Name      string         `json:"name"`
	Bundle    Digest         `json:"bundle"`
	Size      int64          `json:"size"`
	Variables map[string]any `json:"variables,omitempty"` // string, bool or json.Number
	// Secrets are the values that are encrypted in the bundle or in Variables, sealed to the key of the site (package secrets).
	Secrets []byte `json:"secrets,omitempty"`
	// Unfit is why this site cannot run the app as it is wanted, such as a variable without a value, with the remedy. The site keeps what it has of the
	// app, and reports this.
	Unfit string `json:"unfit,omitempty"`
	// Activation matters only while the site runs something else.
	Activation Activation `json:"activation,omitempty"`
}

// Check says what is wrong with a Desired. site may be empty.
func (d *Desired) Check(site string) error {
	if site != "" && d.Site != site {
		return fmt.Errorf("desired state of another site, %q", clip(d.Site))
	}
	if d.Generation < 1 || !ValidName(d.Site) || len(d.Apps) > MaxApps {
		return errors.New("desired state makes no sense")
	}
	seen := map[string]bool{}
	for _, a := range d.Apps {
		if !ValidName(a.Name) || seen[a.Name] || !a.Bundle.Valid() || a.Size < 0 || a.Size > MaxBundle || len(a.Secrets) > MaxSecrets {
			return fmt.Errorf("desired state: app %q makes no sense", clip(a.Name))
		}
		seen[a.Name] = true
		for k, v := range a.Variables {
			switch v.(type) {
			case string, bool, json.Number:
			default:
				return fmt.Errorf("desired state: app %s: variable %q is neither text, number nor truth value", a.Name, clip(k))
			}
		}
	}
	return d.Schedule.check()
}

// Problem is the body of an answer that is an error (application/problem+json).
type Problem struct {
	Status int    `json:"status,omitempty"`
	Detail string `json:"detail"`
	Remedy string `json:"remedy,omitempty"`
}

// Decode reads one JSON document of at most limit bytes into v. Numbers in untyped places stay json.Number.
func Decode(r io.Reader, limit int64, v any) error {
	data, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return err
	}
	if int64(len(data)) > limit {
		return fmt.Errorf("document of more than %d bytes", limit)
	}
	return Unmarshal(data, v)
}

// Unmarshal is json.Unmarshal that keeps numbers exact and takes nothing after the document.
func Unmarshal(data []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	if err := d.Decode(v); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("something follows after the document")
	}
	return nil
}

// Canonical is the one way to write v: keys sorted, no spaces, one newline at the end. Equal values give equal bytes.
func Canonical(v any) ([]byte, error) {
	plain, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	var tree any
	if err := Unmarshal(plain, &tree); err != nil { // maps are written with sorted keys, structs are not
		return nil, err
	}
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	if err := e.Encode(tree); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

func clip(s string) string {
	if len(s) > 60 {
		return s[:60] + "..."
	}
	return s
}
