package compose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/internal/plaintext"
)

// These patterns err towards encrypting: a secret that has been committed cannot be taken back.
var (
	secretName = regexp.MustCompile(`(?i)passw|secret|credential|` +
		`(pass|passphrase|pwd|token|key|salt|dsn|cookie|(^|[._-])(pw|pin|auth))s?(_\d+|_base|_hash)?$`)
	// harmless matches switches, and paths such as /run/secrets/db.
	harmless = regexp.MustCompile(`^((?i:true|false|yes|no|on|off|0|1|none)|(/[a-z0-9_.-]+){2,})?$`)
	// credential matches a private key, a URL or DSN with a password, and a setting that assigns a secret.
	credential = regexp.MustCompile(`(?i)PRIVATE KEY-----|://[^/\s:@]*:[^/\s@$][^\s@]*@|:\S+@tcp\(|` +
		`(password|passwd|pwd|secret|token|(api|secret|access)_?key)["']?[ \t]*[=:][ \t]*["']?[^\s$<{/"']|` +
		`(requirepass|masterauth|--password|bearer)[ \t]+["']?[^\s$<{/"']|(identified by|password)[ \t]+'`)
	// These match curl -u NAME:PASSWORD, but not a user and group by number.
	loginFlag, login = regexp.MustCompile(`^(-u|--user)$`), regexp.MustCompile(`^[^:]+:.*\D`)
	secretFile       = regexp.MustCompile(`(?i)passw|secret|credential|(^|\.)(env|key|p12|pfx|jks|netrc|pgpass)$|^\.env\.`)
)

const (
	// minContained is the length from which a secret is looked for inside other text.
	minContained = 4
	// maxSecretBytes is the hub's limit for one app. A local plan cannot decrypt, and so does not check it.
	maxSecretBytes = 128 << 10
)

func (t *translator) markedSecret(name string) bool {
	marked := slices.Contains(t.Secrets, name)
	t.flagsUsed[flagValue{"secret", name}] = marked
	return marked
}

func (t *translator) isSecretVariable(name, value string) bool {
	return (t.markedSecret(name) && value != "") || (secretName.MatchString(name) && !harmless.MatchString(value))
}

// collectSecretValues finds the values that must not appear in clear text under any other name either.
func (t *translator) collectSecretValues() {
	add := func(name, value string) {
		if t.isSecretVariable(name, value) {
			t.addSecretValue(name, value)
		}
	}
	for name, value := range t.project.Environment {
		add(name, value)
	}
	for _, s := range t.project.Services {
		for name, value := range s.Environment.ToMapping() {
			add(name, value)
		}
	}
	for name, secret := range t.project.Secrets {
		text := secret.Content
		if secret.File != "" {
			if set, err := readTree(secret.File); err == nil && len(set.files) == 1 { // fileObject reports the error
				text = string(set.files[0].data)
			}
		}
		if text = strings.TrimSpace(text); text != "" {
			t.addSecretValue(name, text)
		}
	}
	for name := range t.interpolated {
		t.noteClearText(name, t.project.Environment[name])
	}
}

func (t *translator) addSecretValue(name, value string) {
	t.secretValues[value] = min(name, cmp.Or(t.secretValues[value], name)) // the same name in every import
}

// findSecret says what makes a text secret, and where. why is empty for an ordinary text.
func (t *translator) findSecret(text string) (why string, offset int) {
	if at := credential.FindStringIndex(text); at != nil {
		return "what looks like a password or a key", at[0]
	}
	for secret, name := range t.secretValues {
		if at := strings.Index(text, secret); at >= 0 && (text == secret || len(secret) >= minContained) {
			if found := "the value of " + name; why == "" || found < why {
				why, offset = found, at
			}
		}
	}
	return why, offset
}

func (t *translator) holdsSecret(text string) bool {
	why, _ := t.findSecret(text)
	return why != ""
}

func (t *translator) noteEncrypted(at []string, name, value string) {
	why, _ := t.findSecret(value)
	if why == "" || t.isSecretVariable(name, value) {
		why = "the name of the variable or flag"
	}
	t.note(at, name, "encrypted because of "+why)
}

// isSecretWord judges one word of a command, which may be the value of a flag such as --password.
func (t *translator) isSecretWord(words []string, i int) bool {
	flag, value, assigns := strings.Cut(words[i], "=")
	if i > 0 && (!assigns || !strings.HasPrefix(flag, "-")) {
		flag, value = words[i-1], words[i]
	}
	namesSecret := strings.HasPrefix(flag, "-") && !strings.ContainsAny(flag, "= ") && secretName.MatchString(flag)
	givesLogin := loginFlag.MatchString(flag) && login.MatchString(value)
	isFlag := namesSecret || givesLogin
	if t.holdsSecret(words[i]) || (isFlag && !harmless.MatchString(value) && !strings.HasPrefix(value, "--")) {
		return true
	}
	// A script, as after sh -c, is judged by its own words. Those that name a variable hold no secret themselves.
	if script := strings.Fields(words[i]); len(script) > 1 {
		for n, word := range script {
			if !strings.Contains(word, "$") && t.isSecretWord(script, n) {
				return true
			}
		}
	}
	return false
}

// noteClearText names a value that the user had kept outside the Compose file, and that is now in the manifests.
func (t *translator) noteClearText(name, value string) {
	if value != "" && !t.holdsSecret(value) {
		t.note(nil, name, "from outside the Compose file, and written in clear text; --secret NAME encrypts a variable")
	}
}

func (t *translator) environment(s *service) {
	for _, name := range sortedKeys(s.Environment) {
		value := s.Environment[name]
		switch {
		case value == nil:
			t.note(s.item("environment", name), name, "has no value and stays unset; --env NAME takes the value from your shell")
		case len(validation.IsRelaxedEnvVarName(name)) > 0:
			t.refuse(s.key("environment"), fmt.Sprintf("%q cannot name a variable", name), "use printable ASCII, and save env files as UTF-8")
		case !plaintext.Valid([]byte(*value)) || strings.ContainsRune(*value, '\uFFFD'):
			t.refuse(s.key("environment"), "the value of "+name+" is not UTF-8 text", "save env files as UTF-8")
		case t.holdsSecret(*value):
			t.addSecretVariable(s, name, *value)
			t.noteEncrypted(s.item("environment", name), name, *value)
		default:
			s.main.Env = append(s.main.Env, corev1.EnvVar{Name: name, Value: escape(*value)})
			if strings.HasSuffix(*value, " +0000 UTC") {
				t.note(s.item("environment", name), name, "YAML has turned an unquoted date into "+*value+", as it does for Docker Compose")
			} else if !t.writtenInFile(s, name, *value) {
				t.noteClearText(name, *value)
			}
		}
	}
}

// writtenInFile tells a variable under `environment:` from one that an env file has supplied.
func (t *translator) writtenInFile(s *service, name, value string) bool {
	list, _ := t.written(s.key("environment")...).([]any)
	written := t.written(s.key("environment", name)...) != nil || slices.Contains(list, any(name+"="+value))
	return written && t.project.Environment[name] != value
}

var notInKey = regexp.MustCompile(`^\.|[^\w.-]`)

// freeKey returns a valid key for a ConfigMap or Secret that none of the maps has.
func freeKey(wanted string, text map[string]string, binary map[string][]byte) string {
	key := notInKey.ReplaceAllString(wanted[max(0, len(wanted)-200):], "_")
	for {
		_, isText := text[key]
		if _, isBinary := binary[key]; !isText && !isBinary {
			return key
		}
		key += "_"
	}
}

func (t *translator) addSecretVariable(s *service, name, value string) {
	secret := t.secret(s.object+"-env", "environment of "+s.Name)
	key := freeKey(name, secret.StringData, nil)
	secret.StringData[key] = value
	s.main.Env = append(s.main.Env, corev1.EnvVar{Name: name, ValueFrom: &corev1.EnvVarSource{
		SecretKeyRef: &corev1.SecretKeySelector{LocalObjectReference: corev1.LocalObjectReference{Name: secret.Name}, Key: key},
	}})
}

// secret returns the Secret of an owner. Each Secret has a file to itself, as sops expects.
func (t *translator) secret(wanted, owner string) *corev1.Secret {
	name, isNew := t.reserve("secret", wanted, owner)
	if isNew {
		t.add("secret-"+name, &corev1.Secret{
			TypeMeta: kind("v1", "Secret"), ObjectMeta: metav1.ObjectMeta{Name: name},
			StringData: map[string]string{}, Data: map[string][]byte{},
		})
	}
	secret, _ := t.objects["secret-"+name+".yaml"][0].(*corev1.Secret)
	return secret
}

func (t *translator) checkSecretBytes() {
	total := 0
	for _, objects := range t.objects {
		if secret, ok := objects[0].(*corev1.Secret); ok {
			for _, text := range secret.StringData {
				total += len(text)
			}
			for _, data := range secret.Data {
				total += (len(data) + 2) / 3 * 4 // the hub counts base64
			}
		}
	}
	if total > maxSecretBytes {
		t.refuse(nil, fmt.Sprintf("secrets, and mounted files that hold one, have %d KiB; an app may have 128", total>>10),
			"move the secrets out of large files, into variables or Compose secrets")
	}
}
