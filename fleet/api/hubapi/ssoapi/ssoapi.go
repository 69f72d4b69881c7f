// Package ssoapi defines how a terminal logs in to a hub with single sign-on. The terminal asks for a Code, shows it to
// the user, and polls until the user has confirmed it in the dashboard.
package ssoapi

import "time"

// Routes of the hub. All take POST and need no credentials.
const (
	PathCodes = "/v1/sso/codes" // answers with a Code
	PathToken = "/v1/sso/token" // takes that Code and answers with a Grant
	// PathLogout takes a Grant and ends its token. The token is in the body because the hub refuses it as a credential
	// while the provider is down.
	PathLogout = "/v1/sso/logout"
)

// TokenPrefix starts every token that single sign-on has issued.
const TokenPrefix = "atolls_"

// Code identifies a waiting terminal.
type Code struct {
	Code         string `json:"code"`   // for the user to type
	Secret       string `json:"secret"` // never shown: whoever reads the code off the screen cannot fetch the token
	URL          string `json:"url,omitempty"`
	ValidSeconds int    `json:"validSeconds,omitempty"`
}

// Grant is empty while the code awaits its confirmation.
type Grant struct {
	Token   string    `json:"token,omitempty"`
	Expires time.Time `json:"expires,omitzero"`
	Expired bool      `json:"expired,omitempty"` // the code is no longer valid
}

// Terminal is what a user sees before confirming a code.
type Terminal struct {
	From    string    `json:"from"` // IP address
	Since   time.Time `json:"since"`
	Expires time.Time `json:"expires"` // of the token that the terminal gets
}
