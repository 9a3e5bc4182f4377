# apply UNIT FILE: starts the unit, or reloads it if its file has changed, and then prints its name.
# The copy of the applied file, unlike a handler, survives a run that is interrupted between the change and the reload.
set -e
apply() {
  [ "$(systemctl show --value --property=NeedDaemonReload "$1")" = no ] || systemctl daemon-reload
  if ! systemctl is-active --quiet "$1"; then systemctl enable --now "$1"
  elif ! cmp -s "$2" "$2.applied"; then systemctl reload "$1"
  else return 0; fi
  cp "$2" "$2.applied" && echo "$1"
}
