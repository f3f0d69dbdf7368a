from strake.batching import FULL, batches


def files(directory, count):
    return [f"{directory}/{number:02}_test.py" for number in range(count)]


def test_small_directories_share_a_batch_and_none_is_split():
    first = files("tools/a", 3) + files("tools/a/inner", FULL + 5)
    second = files("tools/a-b", 2) + files("tools/c", 1)
    assert batches(reversed(first + second)) == [first, second]


def test_each_service_and_each_top_directory_has_batches_of_its_own():
    directories = ("cli", "services", "services/etcd/raft", "services/fleet")
    groups = [files(directory, 1) for directory in directories]
    assert batches(file for group in groups for file in group) == groups
