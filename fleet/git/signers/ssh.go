package signers

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/hiddeco/sshsig"
	"golang.org/x/crypto/ssh"

	"github.com/atollhq/atoll/internal/remedy"
)

// gitNamespace keeps a signature that was made for a file or an email from passing as a commit's.
const gitNamespace = "git"

type sshKey struct {
	public        ssh.PublicKey
	name          string
	after, before time.Time // zero if the line sets no bound
	notForGit     bool
}

var (
	firstField = regexp.MustCompile(`^("[^"]*"|\S+)\s+(.*)$`)
	// loginOption matches the options of authorized_keys that say nothing about signatures.
	loginOption = regexp.MustCompile(`^(no-.*|.*-forwarding|command|environment|from|permitlisten|permitopen|pty|restrict|tunnel|user-rc|verify-required)$`)
)

// addSSH reads "[OPTIONS] KEY [COMMENT]" of authorized_keys, or "PRINCIPALS [OPTIONS] KEY" of allowed_signers.
func (l *List) addSSH(line string) error {
	var principals []string
	public, comment, options, _, err := ssh.ParseAuthorizedKey([]byte(line))
	if fields := firstField.FindStringSubmatch(line); err != nil && fields != nil {
		principals = []string{fields[1]}
		public, comment, options, _, err = ssh.ParseAuthorizedKey([]byte(fields[2]))
	}
	if err != nil || line[0] == '@' { // "@revoked KEY" must not pass for a principal and its key
		return errors.New("this is neither an SSH public key nor an armored OpenPGP public key")
	}
	_, isCertificate := public.(*ssh.Certificate)
	key, mayBePrincipal := sshKey{public: public}, principals == nil
	for _, option := range options {
		name, value, hasValue := strings.Cut(option, "=")
		switch name, value = strings.ToLower(name), strings.Trim(value, `"`); {
		case name == "cert-authority":
			isCertificate = true
		case name == "namespaces":
			key.notForGit = !matchesGit(value)
		case name == "valid-after":
			key.after, err = parseTime(value)
		case name == "valid-before", name == "expiry-time":
			key.before, err = parseTime(value)
		case loginOption.MatchString(name):
		case mayBePrincipal && !hasValue:
			principals = append(principals, option)
		default:
			err = remedy.Wrap(errors.New("an option is unknown"), "use namespaces, valid-after and valid-before")
		}
		if err != nil {
			return err
		}
	}
	if isCertificate {
		return remedy.Wrap(errors.New("SSH certificates and their CAs are not supported"), "list the key of each signer")
	}
	key.name = keyName(cmp.Or(strings.Trim(strings.Join(principals, ","), `"`), comment), "SSH "+ssh.FingerprintSHA256(public))
	l.ssh = append(l.ssh, key)
	return nil
}

// matchesGit evaluates an OpenSSH pattern list, in which a negated match overrides all others.
func matchesGit(patterns string) (matches bool) {
	for pattern := range strings.SplitSeq(patterns, ",") {
		pattern, negated := strings.CutPrefix(pattern, "!")
		if ok, _ := path.Match(pattern, gitNamespace); ok { // a malformed pattern matches nothing
			if negated {
				return false
			}
			matches = true
		}
	}
	return matches
}

// parseTime always uses UTC, so that replicas in different time zones agree.
func parseTime(value string) (time.Time, error) {
	for _, layout := range []string{"20060102", "200601021504", "20060102150405"} {
		if t, err := time.Parse(layout, strings.TrimSuffix(value, "Z")); err == nil && !t.IsZero() {
			return t, nil
		}
	}
	return time.Time{}, remedy.Wrap(errors.New("a date is not valid"), "write YYYYMMDD or YYYYMMDDHHMM[SS], in UTC")
}

func (l *List) verifySSH(signature, signed []byte, now time.Time) (string, error) {
	sig, err := sshsig.Unarmor(signature)
	if err != nil {
		return "", errors.New("its SSH signature cannot be read")
	}
	if sshsig.Verify(bytes.NewReader(signed), sig, sig.PublicKey, sig.HashAlgorithm, gitNamespace) != nil {
		return "", errors.New("its SSH signature does not match its content")
	}
	err = fmt.Errorf("it is signed by the SSH key %s, which is %w", ssh.FingerprintSHA256(sig.PublicKey), ErrNotListed)
	for _, key := range l.ssh { // as in OpenSSH, one valid line for a key is enough
		switch defect := key.defect(now); {
		case !bytes.Equal(key.public.Marshal(), sig.PublicKey.Marshal()):
		case defect != "":
			err = fmt.Errorf("it is signed by %s, %s", key.name, defect)
		default:
			return key.name, nil
		}
	}
	return "", err
}

// defect says why a key cannot sign commits now, as a clause that follows its name, or is empty.
func (k sshKey) defect(now time.Time) string {
	switch {
	case k.notForGit:
		return "whose namespaces exclude git"
	case now.Before(k.after):
		return "which is not valid before " + k.after.Format(time.RFC3339)
	case !k.before.IsZero() && now.After(k.before):
		return "which expired at " + k.before.Format(time.RFC3339)
	}
	return ""
}
