package sites

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"database/sql"
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

// UserToken is a token with which a person or a program proves to be a user. The secret is known only when it is made.
type UserToken struct {
	ID      string    `json:"id"`
	User    string    `json:"user"`
	Groups  []string  `json:"groups,omitempty"`
	Note    string    `json:"note,omitempty"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires,omitzero"` // zero: never
}

// userTokenPrefix tells these tokens from all others, also for programs that look for secrets where none should be.
const userTokenPrefix = "atollu_"

// ErrBadToken is returned for a token that is not one of ours, or not any more.
var ErrBadToken = errors.New("the token is not valid")

var tokenText = base32.NewEncoding("abcdefghijkmnpqrstuvwxyz23456789").WithPadding(base32.NoPadding)

func randomText(bytes int) string {
	data := make([]byte, bytes)
	_, _ = rand.Read(data) // never fails
	return tokenText.EncodeToString(data)
}

// CreateUserToken makes a token for a user and returns its text, which is not kept.
func (s *Store) CreateUserToken(ctx context.Context, t UserToken) (made UserToken, text string, err error) {
	if t.User == "" || strings.HasPrefix(t.User, "system:") {
		return t, "", fmt.Errorf("%q cannot be the name of a user", t.User)
	}
	t.ID, t.Created = randomText(5), s.now()
	secret := randomText(20)
	hash := sha256.Sum256([]byte(secret))
	groups, err := json.Marshal(t.Groups)
	if err != nil {
		return t, "", err
	}
	err = s.change(ctx, func(ctx context.Context, tx *tx) error {
		_, err := tx.exec(ctx, `INSERT INTO user_tokens (id, hash, name, groups_json, note, created, expires) VALUES (?, ?, ?, ?, ?, ?, ?)`,
			t.ID, hash[:], t.User, string(groups), t.Note, t.Created.Unix(), unixOrZero(t.Expires))
		return err
	})
	if err != nil {
		return t, "", fmt.Errorf("make a token: %w", err)
	}
	return t, userTokenPrefix + t.ID + "_" + secret, nil
}

func unixOrZero(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.Unix()
}

// IsUserToken tells whether a text has the form of these tokens.
func IsUserToken(text string) bool { return strings.HasPrefix(text, userTokenPrefix) }

const userTokenColumns = `id, hash, name, groups_json, note, created, expires`

func scanUserToken(row scanner) (t UserToken, hash []byte, err error) {
	var groups string
	var created, expires int64
	if err := row.Scan(&t.ID, &hash, &t.User, &groups, &t.Note, &created, &expires); err != nil {
		return t, nil, err
	}
	t.Created = time.Unix(created, 0).UTC()
	if expires != 0 {
		t.Expires = time.Unix(expires, 0).UTC()
	}
	return t, hash, json.Unmarshal([]byte(groups), &t.Groups)
}

// CheckUserToken returns whom a token belongs to. Errors: ErrBadToken.
func (s *Store) CheckUserToken(ctx context.Context, text string) (UserToken, error) {
	rest, ok := strings.CutPrefix(text, userTokenPrefix)
	id, secret, both := strings.Cut(rest, "_")
	if !ok || !both {
		return UserToken{}, ErrBadToken
	}
	t, hash, err := scanUserToken(s.db.row(ctx, `SELECT `+userTokenColumns+` FROM user_tokens WHERE id = ?`, id))
	if errors.Is(err, sql.ErrNoRows) {
		return UserToken{}, ErrBadToken
	}
	if err != nil {
		return UserToken{}, err
	}
	given := sha256.Sum256([]byte(secret))
	if subtle.ConstantTimeCompare(given[:], hash) != 1 || (!t.Expires.IsZero() && !s.now().Before(t.Expires)) {
		return UserToken{}, ErrBadToken
	}
	return t, nil
}

// UserTokens lists all tokens of users, by the time when they were made.
func (s *Store) UserTokens(ctx context.Context) ([]UserToken, error) {
	rows, err := s.db.query(ctx, `SELECT `+userTokenColumns+` FROM user_tokens ORDER BY created, id`)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var all []UserToken
	for rows.Next() {
		t, _, err := scanUserToken(rows)
		if err != nil {
			return nil, err
		}
		all = append(all, t)
	}
	return all, rows.Err()
}

// DeleteUserToken makes a token worthless. Errors: ErrNotFound.
func (s *Store) DeleteUserToken(ctx context.Context, id string) error {
	return s.change(ctx, func(ctx context.Context, t *tx) error {
		n, err := t.exec(ctx, `DELETE FROM user_tokens WHERE id = ?`, id)
		if err == nil && n == 0 {
			err = ErrNotFound
		}
		return err
	})
}
