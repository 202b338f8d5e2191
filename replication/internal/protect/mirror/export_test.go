package mirror

// ConfigurationMessage returns a site's message with any bytes as its configuration.
func ConfigurationMessage(cluster [16]byte, generation uint64, sealed []byte) ([]byte, error) {
	return encode(newCodec(), &siteRequest{Version: wireVersion, Cluster: cluster, Generation: generation, Configuration: sealed})
}

// StateMessage returns the message that asks for a target's state.
func StateMessage(source string) ([]byte, error) {
	return encode(newCodec(), &request{Version: wireVersion, Source: source})
}

// MaxConfiguration is the limit of ConfigurationMessage.
const MaxConfiguration = maxConfiguration
