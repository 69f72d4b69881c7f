package wire

// QueryJoinedSecrets is the query with which a site asks PathDesired for Desired.JoinedSecrets. Older hubs ignore it.
// The hub does not go by the capability level, because during a rolling upgrade either version may lead the site.
const QueryJoinedSecrets = "secrets=joined"
