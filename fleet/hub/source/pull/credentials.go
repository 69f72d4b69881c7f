package pull

import "regexp"

// urlInText separates a URL's login and query, either of which may hold a token, from the rest. Package url would not
// do, because the URL may be invalid or part of a message.
var urlInText = regexp.MustCompile(`(?i)(https?://)(?:[^\s?"]*@)?([^\s?"]*)(?:\?[^\s"]*)?`)

// passwordInText is for the other schemes, where a user name alone, as in ssh://git@host, is no credential.
var passwordInText = regexp.MustCompile(`(://)[^\s/:@"]*:[^\s"]*@`)

// WithoutCredentials removes the login and the query of each URL in a text. Go's HTTP client masks only a password in
// its errors, but Git hosts also take a token as the user name or as a parameter.
func WithoutCredentials(text string) string {
	return passwordInText.ReplaceAllString(urlInText.ReplaceAllString(text, "$1$2"), "$1")
}
