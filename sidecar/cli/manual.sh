#!/bin/sh
# manual.sh VERSION GAVEL GAVELCTL FOLDER [EMULATOR...]: writes the man pages gavel.1 and gavelctl.1 into FOLDER.
# Their text is what the programs print for --help.
set -eu
version=$1 gavel=$2 gavelctl=$3 folder=$4
shift 4
emulator=$(printf '%s\n' "$@") # a word on each line
export LC_ALL=C

run() (
    IFS='
'
    $emulator "$@"
)

# The first word of each indented line of --help.
commands() {
    run "$1" --help | sed -n 's/^  \([a-z][a-z]*\) .*/\1/p'
}

escape='
    function escape(text) {
        gsub(/\\/, "\\e", text)
        gsub(/-/, "\\-", text)
        gsub(/`/, "\\(ga", text)
        gsub(/\047/, "\\(aq", text)
        gsub(/~/, "\\(ti", text)
        gsub(/\^/, "\\(ha", text)
        return text
    }'

# Turns a program's own --help into the description: its introduction, and the commands by group.
overview() {
    awk "$escape"'
    /^usage: / { next }
    !NF { new_paragraph = 1; next }
    /^    / {
        print ".IP\n.B " escape(substr($0, 5))
        new_paragraph = 1
        next
    }
    /^  / {
        name = $1
        sub(/^ +[a-z]+ +/, "")
        print (name_count++ ? ".PD 0\n" : "") ".TP 10\n.B " name "\n" escape($0) "\n.PD"
        next
    }
    new_paragraph && /^[^.]*:$/ {
        print ".SS " escape(substr($0, 1, length($0) - 1))
        name_count = 0
        next
    }
    {
        print (new_paragraph ? ".PP\n" : "") "\\&" escape($0)
        new_paragraph = 0
    }'
}

# Turns the --help of several commands into subsections. Options and paragraphs that a command shares with an
# earlier one are printed only once.
subsections() {
    awk "$escape"'
    function flush() {
        if (text != "" && option != "") {
            if ((option, text) in owner) {
                shared[++count] = option
                from[count] = owner[option, text]
            } else {
                owner[option, text] = command
                print ".TP\n.B " escape(option) "\n\\&" escape(text)
            }
        } else if (text != "" && !(text in seen)) {
            seen[text] = 1
            print ".PP\n\\&" escape(text)
        }
        option = text = ""
    }
    function finish() {
        flush()
        split("", shares)
        for (i = 1; i <= count; i++) shares[from[i]]++
        for (i = 1; i <= count; i++) {
            if (shares[from[i]] <= 3) print ".TP\n.B " escape(shared[i]) "\nas for\n.B " escape(from[i])
        }
        for (i = 1; i <= count; i++) {
            if (shares[from[i]] > 3) print ".PP\nThe other options are those of\n.BR \"" escape(from[i]) "\" ."
            shares[from[i]] = 0
        }
        count = 0
    }
    /^usage: / {
        finish()
        command = $2 " " $3
        print ".SS " $3
        in_usage = 1
    }
    in_usage && NF {
        print (/^usage: / ? "" : ".br\n") ".B " escape(substr($0, 8))
        next
    }
    { in_usage = 0 }
    !NF { flush(); next }
    # The heading of a group of options.
    /^[A-Z][^.]*:$/ && text == "" && option == "" {
        if (!($0 in seen)) print ".PP\n.I " escape($0)
        seen[$0] = 1
        next
    }
    /^  -[-a-z]/ {
        flush()
        # One space and a word after the name: the value.
        match($0, /^  -[a-z-]+( [^ ]+)?/)
        option = substr($0, 3, RLENGTH - 2)
        $0 = substr($0, RLENGTH + 1)
    }
    {
        # An example, or a form of URL, has a line of its own.
        match($0, /^ */)
        gap = RLENGTH == (option == "" ? 4 : 28) ? "\n.br\n" : " "
        gsub(/^ +/, "")
        text = text (text != "" && $0 != "" ? gap : "") $0
    }
    END { finish() }'
}

# page PROGRAM NAME DESCRIPTION COMMANDS...
page() {
    program=$1 name=$2 description=$3
    shift 3
    cat <<END
.\\" Generated from --help.
.TH $(echo "$name" | tr '[:lower:]' '[:upper:]') 1 "" "gavel $version" "User Commands"
.nh
.ad l
.SH NAME
$name \\- $description
.SH SYNOPSIS
.B $name
.I COMMAND
[\\fIOPTIONS\\fR]
.br
.B $name
\\-\\-help | \\-\\-version | \\-V
.SH DESCRIPTION
END
    run "$program" --help | overview
    echo .SH COMMANDS
    for command; do
        run "$program" "$command" --help
        echo
    done | subsections
}

shared=$(commands "$gavelctl")
own=$(commands "$gavel" | grep -vxF "$shared")
# shellcheck disable=SC2086
{
    page "$gavel" gavel "leader-election sidecar" $own
    printf '.PP\nThe commands of\n.BR gavelctl (1)\nwork here too. These can start a sidecar of their own:\n'
    for command in $shared; do
        if run "$gavel" "$command" --help | grep -q '^  --standalone'; then
            run "$gavel" "$command" --help
            echo
        fi
    done | subsections
    printf '.SH SEE ALSO\n.BR gavelctl (1)\n'
} >"$folder/gavel.1"
# shellcheck disable=SC2086
{
    page "$gavelctl" gavelctl "ask a gavel sidecar who leads, and run commands on the leader" $shared
    printf '.SH SEE ALSO\n.BR gavel (1)\n'
} >"$folder/gavelctl.1"
