/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/parse/libprotobuf.h"

#include <algorithm>
#include <google/protobuf/any.pb.h>
#include <google/protobuf/api.pb.h>
#include <google/protobuf/compiler/parser.h>
#include <google/protobuf/descriptor_database.h>
#include <google/protobuf/duration.pb.h>
#include <google/protobuf/empty.pb.h>
#include <google/protobuf/field_mask.pb.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>
#include <google/protobuf/reflection.h>
#include <google/protobuf/struct.pb.h>
#include <google/protobuf/timestamp.pb.h>
#include <google/protobuf/util/json_util.h>
#include <google/protobuf/wrappers.pb.h>
#include <map>
#include <set>
#include <string>
#include <vector>

namespace
{

using namespace google::protobuf;

constexpr int NESTING_MAX = 24;
constexpr const char *DESCRIPTOR_FILE = "google/protobuf/descriptor.proto";
constexpr const char *CONFLUENT_OPTIONS_FILE = "confluent/meta.proto";
constexpr const char *EDITIONS_ERROR = "Protobuf editions are not supported; use proto2 or proto3";

/* The options that descriptor.proto has gained since libprotobuf 3.21. */
constexpr const char *NEWER_OPTIONS = R"(syntax = "proto2";
    message FieldOptions {
        enum OptionRetention { RETENTION_UNKNOWN = 0; RETENTION_RUNTIME = 1; RETENTION_SOURCE = 2; }
        enum OptionTargetType {
            TARGET_TYPE_UNKNOWN = 0; TARGET_TYPE_FILE = 1; TARGET_TYPE_EXTENSION_RANGE = 2;
            TARGET_TYPE_MESSAGE = 3; TARGET_TYPE_FIELD = 4; TARGET_TYPE_ONEOF = 5;
            TARGET_TYPE_ENUM = 6; TARGET_TYPE_ENUM_ENTRY = 7; TARGET_TYPE_SERVICE = 8;
            TARGET_TYPE_METHOD = 9;
        }
        optional bool debug_redact = 16;
        optional OptionRetention retention = 17;
        repeated OptionTargetType targets = 19;
    }
    message EnumValueOptions { optional bool debug_redact = 3; }
    message MessageOptions { optional bool deprecated_legacy_json_field_conflicts = 11; }
    message EnumOptions { optional bool deprecated_legacy_json_field_conflicts = 6; })";

/* The files that Confluent's clients import without a reference, besides google/protobuf. */
const std::map<std::string, const char *> &built_in_files()
{
    static const std::map<std::string, const char *> files = {
#define BUILT_IN(name, package, text) {name, "syntax = \"proto3\"; package " package "; " text},
#include "schema/parse/protobuf_built_in.def"
    };
    return files;
}

/* Keeps the first error of the parser or the linker. */
struct error_list : io::ErrorCollector, DescriptorPool::ErrorCollector {
    std::string file;
    std::string first;
    std::set<std::string> unknown_options; /* The custom options that no import declares. */

    void add(const std::string &message)
    {
        first = first.empty() ? message : first;
    }

    void AddError(int line, int column, const std::string &message) override
    {
        add(file + "line " + std::to_string(line + 1) + ", column " + std::to_string(column + 1) +
            ": " + message);
    }

    void AddError(const std::string &,
                  const std::string &element,
                  const Message *,
                  ErrorLocation,
                  const std::string &message) override
    {
        const std::string start = "Option \"(";
        size_t end = message.find(")\" unknown");

        if (message.rfind(start, 0) == 0 && end != std::string::npos) {
            unknown_options.insert(message.substr(start.size(), end - start.size()));
        }
        add(element + ": " + message);
    }
};

/* The parser recurses for each brace, without a limit. */
bool is_shallow(const std::string &text, error_list &errors)
{
    io::ArrayInputStream input(text.data(), static_cast<int>(text.size()));
    io::Tokenizer tokens(&input, &errors);
    int depth = 0;

    while (depth <= NESTING_MAX && tokens.Next()) {
        const std::string &token = tokens.current().text;
        depth =
            std::max(0, depth + (token == "{" || token == "<") - (token == "}" || token == ">"));
    }
    if (depth > NESTING_MAX) {
        errors.add("the schema is nested more than " + std::to_string(NESTING_MAX) +
                   " levels deep");
    }
    return errors.first.empty();
}

bool parse_text(const std::string &text, FileDescriptorProto *file, error_list &errors)
{
    io::ArrayInputStream input(text.data(), static_cast<int>(text.size()));
    compiler::Parser parser;

    if (!is_shallow(text, errors)) {
        return false;
    }
    io::Tokenizer tokens(&input, &errors);
    if (tokens.Next() && tokens.current().text == "edition") {
        errors.add(errors.file + EDITIONS_ERROR);
        return false;
    }
    parser.RecordErrorsTo(&errors);
    return parser.Parse(&tokens, file);
}

bool has_field(const google::protobuf::DescriptorProto &message, const std::string &name)
{
    return std::any_of(message.field().begin(), message.field().end(),
                       [&](const auto &field) { return field.name() == name; });
}

void merge_options(google::protobuf::DescriptorProto *message,
                   const google::protobuf::DescriptorProto &added)
{
    if (message->name() == added.name() && !has_field(*message, added.field(0).name())) {
        message->MergeFrom(added);
    }
}

/* Add the newer options to @file, which is descriptor.proto, unless it has them. */
void add_newer_options(FileDescriptorProto *file, error_list &errors)
{
    FileDescriptorProto newer;

    (void)parse_text(NEWER_OPTIONS, &newer, errors);
    for (const auto &added : newer.message_type()) {
        for (auto &message : *file->mutable_message_type()) {
            merge_options(&message, added);
        }
    }
}

/* Confluent's converters, which Debezium uses, write its options without importing them. */
void import_confluent_options(const std::string &text, FileDescriptorProto *file)
{
    const auto &imports = file->dependency();

    if (text.find("(confluent.") != std::string::npos &&
        std::find(imports.begin(), imports.end(), CONFLUENT_OPTIONS_FILE) == imports.end()) {
        file->add_dependency(CONFLUENT_OPTIONS_FILE);
    }
}

/* Remove the custom options with the @names from @field of @part, which is a list of options. */
void filter_options(Message *part, const FieldDescriptor *field, const std::set<std::string> &names)
{
    const Reflection *reflection = part->GetReflection();
    auto is_named = [&](const UninterpretedOption &option) {
        return option.name_size() > 0 && option.name(0).is_extension() &&
               names.count(option.name(0).name_part()) > 0;
    };
    const auto all = reflection->GetRepeatedFieldRef<UninterpretedOption>(*part, field);
    std::vector<UninterpretedOption> kept;

    std::remove_copy_if(all.begin(), all.end(), std::back_inserter(kept), is_named);
    reflection->GetMutableRepeatedFieldRef<UninterpretedOption>(part, field).CopyFrom(kept);
}

/* Remove the custom options with the @names from @part, and append its own parts to @pending. */
void visit_part(Message *part, const std::set<std::string> &names, std::vector<Message *> *pending)
{
    const Reflection *reflection = part->GetReflection();
    std::vector<const FieldDescriptor *> fields;

    reflection->ListFields(*part, &fields);
    for (const FieldDescriptor *field : fields) {
        if (!field->message_type()) {
            continue;
        }
        if (field->message_type() == UninterpretedOption::descriptor()) {
            filter_options(part, field, names);
            continue;
        }
        if (!field->is_repeated()) {
            pending->push_back(reflection->MutableMessage(part, field));
            continue;
        }
        for (int index = 0; index < reflection->FieldSize(*part, field); index++) {
            pending->push_back(reflection->MutableRepeatedMessage(part, field, index));
        }
    }
}

/* Remove the custom options with the @names from all declarations in @file. */
void remove_options(FileDescriptorProto *file, const std::set<std::string> &names)
{
    std::vector<Message *> parts = {file};

    for (size_t index = 0; index < parts.size(); index++) {
        visit_part(parts[index], names, &parts);
    }
}

std::string camel_case(const std::string &name)
{
    std::string result;

    for (size_t at = 0; at < name.size(); at++) {
        if (name[at] != '_') {
            result +=
                at > 0 && name[at - 1] == '_' ? static_cast<char>(toupper(name[at])) : name[at];
        }
    }
    return result;
}

/* Remove the JSON names that follow from the names. */
void tidy_names(RepeatedPtrField<FieldDescriptorProto> *fields)
{
    for (auto &field : *fields) {
        if (field.json_name() == camel_case(field.name())) {
            field.clear_json_name();
        }
    }
}

/* Sort by number, but keep the first value, which is the default. */
void sort_values(RepeatedPtrField<EnumDescriptorProto> *enums)
{
    for (auto &type : *enums) {
        auto *values = type.mutable_value();
        std::stable_sort(values->pointer_begin() + !values->empty(), values->pointer_end(),
                         [](auto *left, auto *right) { return left->number() < right->number(); });
    }
}

/* Sort by number, but keep the fields of a oneof together. */
void sort_fields(DescriptorProto *message)
{
    auto *fields = message->mutable_field();
    std::map<int, int> lowest;
    for (const auto &field : *fields) {
        if (field.has_oneof_index()) {
            int &number = lowest.try_emplace(field.oneof_index(), field.number()).first->second;
            number = std::min(number, field.number());
        }
    }
    auto key = [&](auto *field) {
        return std::pair(field->has_oneof_index() ? lowest[field->oneof_index()] : field->number(),
                         field->number());
    };
    std::stable_sort(fields->pointer_begin(), fields->pointer_end(),
                     [&](auto *left, auto *right) { return key(left) < key(right); });
}

/* Remove what differs between the descriptors that clients make from the same text. Messages keep
 * their order, because records name them by their position. */
void tidy(FileDescriptorProto *file, bool normalizes)
{
    std::vector<DescriptorProto *> messages(file->mutable_message_type()->pointer_begin(),
                                            file->mutable_message_type()->pointer_end());
    file->clear_source_code_info();
    tidy_names(file->mutable_extension());
    for (size_t index = 0; index < messages.size(); index++) {
        DescriptorProto *message = messages[index];
        messages.insert(messages.end(), message->mutable_nested_type()->pointer_begin(),
                        message->mutable_nested_type()->pointer_end());
        tidy_names(message->mutable_field());
        tidy_names(message->mutable_extension());
        if (normalizes) {
            sort_fields(message);
            sort_values(message->mutable_enum_type());
        }
    }
    if (normalizes) {
        sort_values(file->mutable_enum_type());
    }
    if (normalizes && file->public_dependency().empty() && file->weak_dependency().empty()) {
        std::sort(file->mutable_dependency()->begin(), file->mutable_dependency()->end());
    }
}

/* Confluent's registry does not check options. This is what it takes to accept the same files. */
struct option_fixes {
    bool supplies_options = false; /* The newer ones and Confluent's need no import. */
    std::set<std::string> removed;
};

/* Supplies the files of a request, and then the built-in ones. */
struct file_source : DescriptorDatabase {
    const protobuf_request &request;
    error_list &errors;
    const option_fixes &fixes;

    file_source(const protobuf_request &wanted, error_list &collector, const option_fixes &chosen)
        : request(wanted), errors(collector), fixes(chosen)
    {
    }

    bool load(const protobuf_file &given, FileDescriptorProto *file)
    {
        const std::string data(given.data, given.data_bytes);
        if (given.is_descriptor && !file->ParseFromString(data)) {
            errors.add(errors.file +
                       "the text is neither a .proto file nor a descriptor in base64");
        } else if (given.is_descriptor && file->syntax() == "editions") {
            errors.add(errors.file + EDITIONS_ERROR);
        }
        if (given.is_descriptor) {
            return errors.first.empty();
        }
        bool is_parsed = parse_text(data, file, errors);
        if (fixes.supplies_options) {
            import_confluent_options(data, file);
            remove_options(file, fixes.removed);
        }
        return is_parsed;
    }

    bool FindFileByName(const std::string &name, FileDescriptorProto *file) override
    {
        for (size_t index = request.file_count; index-- > 0;) {
            const protobuf_file &given = request.files[index];
            bool is_schema = index + 1 == request.file_count;
            if (name == std::string(given.name, given.name_bytes)) {
                errors.file = is_schema ? "" : name + ": ";
                bool is_loaded = load(given, file);
                tidy(file, is_schema && request.normalizes);
                file->set_name(name);
                return is_loaded;
            }
        }
        const auto built_in = built_in_files().find(name);
        const FileDescriptor *linked = DescriptorPool::generated_pool()->FindFileByName(name);
        file->set_name(name);
        if (linked) {
            linked->CopyTo(file);
            if (fixes.supplies_options && name == DESCRIPTOR_FILE) {
                add_newer_options(file, errors);
            }
        } else if (built_in == built_in_files().end()) {
            errors.add("the import '" + name + "' is not among the schema's references");
            return false;
        }
        return linked || parse_text(built_in->second, file, errors);
    }

    bool FindFileContainingSymbol(const std::string &, FileDescriptorProto *) override
    {
        return false;
    }

    bool FindFileContainingExtension(const std::string &, int, FileDescriptorProto *) override
    {
        return false;
    }
};

/* A static program has only the generated files that it refers to. */
void link_well_known_types()
{
    for (const Descriptor *type :
         {Any::descriptor(), Api::descriptor(), Duration::descriptor(), Empty::descriptor(),
          FieldMask::descriptor(), Struct::descriptor(), Timestamp::descriptor(),
          BoolValue::descriptor()}) {
        (void)type;
    }
}

void add_once(std::vector<const FileDescriptor *> &files, const FileDescriptor *file)
{
    if (std::find(files.begin(), files.end(), file) == files.end()) {
        files.push_back(file);
    }
}

std::string describe_in_json(const FileDescriptor *schema)
{
    std::vector<const FileDescriptor *> files = {schema};
    FileDescriptorSet set;
    std::string json;

    for (size_t index = 0; index < files.size(); index++) {
        FileDescriptorProto *file = set.add_file();
        files[index]->CopyTo(file);
        files[index]->CopyJsonNameTo(file);
        for (int at = 0; at < files[index]->dependency_count(); at++) {
            add_once(files, files[index]->dependency(at));
        }
    }
    (void)util::MessageToJsonString(set, &json);
    return json;
}

void put(const protobuf_request &request, protobuf_part part, const std::string &data)
{
    request.put(request.ctx, part, data.data(), data.size());
}

bool try_compile(const protobuf_request &request, const option_fixes &fixes, error_list &errors)
{
    const protobuf_file &last = request.files[request.file_count - 1];
    file_source files(request, errors, fixes);
    DescriptorPool pool(&files, &errors);
    FileDescriptorProto descriptor;

    if (fixes.supplies_options) { /* The pool takes the options from this file only if it has it. */
        (void)pool.FindFileByName(DESCRIPTOR_FILE);
    }
    const FileDescriptor *schema = pool.FindFileByName(std::string(last.name, last.name_bytes));
    if (!schema) {
        return false;
    }
    schema->CopyTo(&descriptor);
    put(request, PROTOBUF_PART_TEXT, schema->DebugString());
    put(request, PROTOBUF_PART_DESCRIPTOR, descriptor.SerializeAsString());
    put(request, PROTOBUF_PART_JSON, describe_in_json(schema));
    return true;
}

/* The first attempt has no fixes, because the supplied options could clash with a schema's own. */
void compile(const protobuf_request &request)
{
    option_fixes fixes;

    SetLogHandler(nullptr);
    link_well_known_types();
    for (;;) {
        error_list errors;
        if (try_compile(request, fixes, errors)) {
            return;
        }
        size_t removed_count = fixes.removed.size();
        if (!fixes.supplies_options && errors.first.find("Option \"") != std::string::npos) {
            fixes.supplies_options = true;
            continue;
        }
        if (fixes.supplies_options) {
            fixes.removed.insert(errors.unknown_options.begin(), errors.unknown_options.end());
        }
        if (fixes.removed.size() == removed_count) {
            put(request, PROTOBUF_PART_ERROR, errors.first);
            return;
        }
    }
}

} /* namespace */

void pyr_protobuf_compile(const protobuf_request *request)
{
    try {
        compile(*request);
    } catch (const std::exception &failure) {
        const char *text = failure.what();
        request->put(request->ctx, PROTOBUF_PART_ERROR, text, std::char_traits<char>::length(text));
    }
}
