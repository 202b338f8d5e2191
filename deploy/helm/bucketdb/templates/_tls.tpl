{{/* "true" if the nodes serve HTTPS. */}}
{{- define "tls" -}}
{{- if or .Values.tlsSecret (regexMatch "-tls-cert|BUCKETDB_TLS_CERT" (toJson (list .Values.args .Values.extraEnv))) }}true{{ end }}
{{- end }}
