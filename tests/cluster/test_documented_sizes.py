"""Goal: both READMEs and the page Limits give the sizes of src/api/limits.h."""
import re

from cluster import ROOT

# page: its phrases, with the name of a constant in the place of each number
PHRASES = {
    "README.md": ["{kKeyBytesMax} for a key", "{kWholeStringBytesMax} for a value or an element",
                  "{kStringBytesMax} for a bitmap"],
    "README.zh-CN.md": ["键最大 {kKeyBytesMax}", "值或集合类型的单个元素最大 {kWholeStringBytesMax}",
                        "位图最大 {kStringBytesMax}"],
    "docs/reference/limits.md": [
        "A key | {kKeyBytesMax}",
        "written whole | {kWholeStringBytesMax}; above {kValueBytesMax}",
        "has built | {kStringBytesMax}",
        "in a scan or a change feed | {kValueBytesMax}",
        "A request | {kLargeRequestBytesMax}",
        "Keys in one command | {kCommandsPerRequestMax}",
        "The values of one reply | {kReplyBytesMax}",
        "FLUX.SCAN | {kScanKeysMax} keys; it ends after {kScanBytesTarget}",
        "BITOP | {kCombinedBytesMax} for each source, {kCombinedSourcesBytesMax} together",
        "A field | {kWholeStringBytesMax} for its value, {kKeyBytesMax} for its name",
        "HRANDFIELD returns | {kFieldsPerCommandMax}",
        "RENAME | {kFieldsPerCommandMax} fields and {copied_hash_bytes}",
        "an entry with all its fields | {kWholeStringBytesMax}",
        "searches or stores | {kElementsPerCommandMax}",
        "RENAME | {kElementsPerCommandMax} elements and {copied_bytes}",
        "Blocked clients | {kWaitersMax}",
        "A JSON document | {kValueBytesMax}",
        "A transaction | {kCommandsPerRequestMax} commands",
        "values written | {kReplyBytesMax}; {kEntryWrittenBytesMax}, or {draft_bytes}",
        "it may read {kFetchedBytesMax}",
        "in one replica | {kGroupRequestsMax}; {kGroupQueuedBytesMax}",
        "one counts at most {kRequestBytesMax}",
        "Sessions | {kSessionsMax}",
        "Users | {kUsersMax}; {kUserNameBytesMax} bytes for a name",
        "{kUserRulesBytesMax} for the rules of one, {kAllUsersBytesMax} for all"],
}


def limits():
    """Returns each constant that is a literal, written as in the manual: 64 KiB, or 10,000."""
    literals = re.findall(r"size_t (\w+) = (\d[\d']*(?:_[KMG]iB)?);", (ROOT / "src/api/limits.h").read_text())
    return {name: text.replace("1024_MiB", "1_GiB").replace("_", " ").replace("'", ",") for name, text in literals}


def test_the_pages_give_the_sizes_of_the_code():
    sizes, missing = limits(), []
    for page, phrases in PHRASES.items():
        text = " ".join((ROOT / page).read_text().split())
        missing += [f"{page} does not say '{phrase}'" for phrase in (each.format_map(sizes) for each in phrases)
                    if not re.search(rf"(?<![\d,]){re.escape(phrase)}(?!,?\d)", text)]
    assert not missing, "\n".join(missing)


test_the_pages_give_the_sizes_of_the_code.quick = True
