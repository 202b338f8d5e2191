{{- /*
Renders nothing. It stops an installation or upgrade, before that changes anything, if the values
cannot work or would not reach the volumes that exist. Each "refuse" template prints its reasons.
*/ -}}
{{- $live := include "live" . | fromJson -}}
{{- $with := dict "chart" . "live" $live "confirmed" (eq (int .Values.confirmRevision) (int .Release.Revision))
      "confirm" (printf "repeat this upgrade with --set confirmRevision=%d" (int .Release.Revision)) -}}
{{- $reasons := cat (include "refuse.port" .) (include "refuse.podSecurity" $with) (include "refuse.founding" $with) -}}
{{- if $live.driver -}}
{{- $reasons = cat $reasons (include "refuse.nodes" $with) (include "refuse.mounts" $with) (include "refuse.volumes" $with) -}}
{{- end -}}
{{- with trim $reasons -}}
{{- fail (printf "nothing was changed.\n\n%s" .) -}}
{{- end -}}
