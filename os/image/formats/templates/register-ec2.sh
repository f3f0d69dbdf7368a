#!/bin/sh
# Registers @id@ @version@ as an AMI: raw disk -> S3 -> snapshot -> image.
#
#   sh @script@ BUCKET REGION DISK.raw.zst
#
# Requires the aws command with credentials, and the `vmimport` role for importing snapshots.
# Prints the AMI ID to stdout and progress to stderr. On exit, including errors and signals, it
# deletes the uploaded disk from the bucket and cancels an import that is still running.
#
# Instances get a TPM if the AMI boots only with UEFI. TPM=yes or TPM=no in the environment
# overrides that. EC2 has no TPM for an AMI that can also boot with a BIOS.
set -eu

[ $# = 3 ] || { echo "usage: sh $0 BUCKET REGION DISK.raw.zst" >&2; exit 2; }
bucket=${1#s3://} region=$2 disk=$3
bucket=${bucket%/}
name=@id@-@flavored_version@
description=@description@
compressed_sha256=@compressed_sha256@
object=s3://$bucket/$name.raw

log() { echo "$name: $*" >&2; }
die() { echo "error: $*" >&2; exit 1; }
ec2() { aws ec2 --region "$region" --output text "$@"; }
s3() { verb=$1; shift; aws s3 "$verb" --region "$region" --only-show-errors "$@"; }

boot_mode=@boot_mode@
case ${TPM:-}:$boot_mode in
    yes:* | :uefi) boot_mode=uefi tpm=v2.0 ;;
    no:* | :*) tpm='' ;;
    *) die "TPM must be yes or no" ;;
esac

# Resources that clean_up has to remove.
scratch='' uploaded='' task='' snapshot=''
response='' reason=''

clean_up() {
    status=$?
    trap '' HUP INT TERM
    # A signal may have arrived after the import started but before $task was set.
    case $response in import-snap-*) task=$response ;; esac
    [ -z "$task" ] || { log "cancel $task"; retry ec2 cancel-import-task --import-task-id "$task"; } ||
        warn_leftover "$task is still running" ec2 cancel-import-task --import-task-id "$task"
    [ -z "$snapshot" ] || retry ec2 delete-snapshot --snapshot-id "$snapshot" ||
        warn_leftover "$snapshot still exists" ec2 delete-snapshot --snapshot-id "$snapshot"
    [ -z "$uploaded" ] || retry s3 rm "$object" || warn_leftover "the disk is still in the bucket" s3 rm "$object"
    [ -z "$scratch" ] || rm -rf "$scratch"
    exit "$status"
}
trap clean_up EXIT
trap 'exit 129' HUP
trap 'exit 130' INT
trap 'exit 143' TERM

warn_leftover() {
    leftover=$1
    shift
    log "$reason"
    log "$leftover and may incur charges; clean up with: aws $* --region $region"
}

# Run a request. Retry on throttling, transient errors and resources that are not visible yet. Store
# the output in $response, or the error message in $reason.
retry() {
    failures=0 delay=2
    until response=$("$@" 2>"$scratch/reason"); do
        read_reason "$2 failed"
        case $reason in
            *Throttl* | *LimitExceeded* | *TooManyRequests* | *SlowDown* | *reduce\ your*) ;;
            *Unavailable* | *Internal* | *imeout* | *imed\ out* | *onnect* | *.NotFound*) ;;
            *) return 1 ;;
        esac
        back_off || return 1
    done
}

# Run a request with signals ignored, so that Ctrl-C cannot lose its response.
uninterruptible() { (trap '' HUP INT TERM && "$@"); }

read_reason() { reason=$(grep . "$scratch/reason" | tail -n 1 | grep .) || reason=$1; }

# Sleep with exponential backoff. Fail after ten consecutive failed requests.
back_off() {
    failures=$((failures + 1))
    [ "$failures" -lt 10 ] || return 1
    log "$reason; retrying in $delay s"
    sleep "$delay"
    delay=$((delay < 30 ? delay * 2 : 60))
}

for program in aws sha256sum zstd; do
    command -v "$program" >/dev/null || die "$program is not installed"
done
case $bucket in '' | */*) die "$1 is not a bucket name" ;; esac
found=$(sha256sum <"$disk") || die "cannot read $disk"
[ "${found%% *}" = "$compressed_sha256" ] || die "$disk is not the disk image of @version@"

scratch=$(mktemp -d)
zstd -q -d --sparse "$disk" -o "$scratch/disk.raw"

log "upload to $object"
uploaded=yes
retry s3 cp "$scratch/disk.raw" "$object" || die "cannot upload the disk: $reason"
rm "$scratch/disk.raw"
cat >"$scratch/container.json" <<END
{"Description": "$name", "Format": "raw", "UserBucket": {"S3Bucket": "$bucket", "S3Key": "$name.raw"}}
END
retry uninterruptible ec2 import-snapshot --description "$name" --client-token "$name-$(date +%s)-$$" \
    --disk-container "file://$scratch/container.json" --query ImportTaskId ||
    die "cannot start the import: $reason"
task=$response

log "import as $task"
failures=0 delay=2
while :; do
    # A new task may not be visible yet. The response is then an error or "None".
    response=$(ec2 describe-import-snapshot-tasks --import-task-ids "$task" \
        --query 'ImportSnapshotTasks[0].SnapshotTaskDetail.[Status,SnapshotId,StatusMessage]' \
        2>"$scratch/reason") || response=''
    read -r state snapshot_id message <<END
$response
END
    case $state in
        completed) task='' snapshot=$snapshot_id; break ;;
        deleting | deleted | cancelling | cancelled | error | failed)
            task=''
            die "EC2 aborted the import: ${message:-$state}" ;;
        '' | None)
            read_reason "import task $task not found"
            back_off || die "$reason" ;;
        *) failures=0 delay=2; sleep "${POLL_SECONDS:-10}" ;;
    esac
done

log "register $snapshot"
retry ec2 register-image --name "$name" --description "$description" \
    --architecture @architecture@ --virtualization-type hvm --boot-mode "$boot_mode" \
    ${tpm:+--tpm-support "$tpm"} \
    --ena-support --imds-support v2.0 --root-device-name /dev/xvda \
    --block-device-mappings "DeviceName=/dev/xvda,Ebs={SnapshotId=$snapshot,VolumeType=gp3,DeleteOnTermination=true}" \
    --query ImageId || die "cannot register the image: $reason"
snapshot=''
echo "$response"
