/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A WSDL of the methods that find VMs and control their power, which is what fence_vmware_soap needs. */
#include <ctype.h>
#include <stdlib.h>

#include "api/vim/vim.h"

/* Members are written as NAME:TYPE, with ? if optional and * if repeated.  The types of XML Schema are in lower case.
 */
static const struct type {
	const char *name, *base, *members;
} types[] = {
	{ "UserSession", NULL,
	  "key:string userName:string fullName:string loginTime:dateTime lastActiveTime:dateTime locale:string "
	  "messageLocale:string" },
	{ "SelectionSpec", NULL, "name:string?" },
	{ "TraversalSpec", "SelectionSpec", "type:string path:string skip:boolean? selectSet:SelectionSpec*" },
	{ "ObjectSpec", NULL, "obj:" MOREF " skip:boolean? selectSet:SelectionSpec*" },
	{ "PropertySpec", NULL, "type:string all:boolean? pathSet:string*" },
	{ "PropertyFilterSpec", NULL, "propSet:PropertySpec* objectSet:ObjectSpec*" },
	{ "RetrieveOptions", NULL, "maxObjects:int?" },
	{ "DynamicProperty", NULL, "name:string val:anyType" },
	{ "ObjectContent", NULL, "obj:" MOREF " propSet:DynamicProperty*" },
	{ "RetrieveResult", NULL, "token:string? objects:ObjectContent*" },
};

static const struct operation {
	const char *name, *parameters, *result;
} operations[] = {
	{ "RetrieveServiceContent", "", "ServiceContent" },
	{ "Login", "userName:string password:string locale:string?", "UserSession" },
	{ "Logout", "", NULL },
	{ "CreateContainerView", "container:" MOREF " type:string* recursive:boolean", MOREF },
	{ "RetrievePropertiesEx", "specSet:PropertyFilterSpec* options:RetrieveOptions?", "RetrieveResult?" },
	{ "ContinueRetrievePropertiesEx", "token:string", "RetrieveResult" },
	{ "FindByInventoryPath", "inventoryPath:string", MOREF "?" },
	{ "FindByUuid", "datacenter:" MOREF "? uuid:string vmSearch:boolean instanceUuid:boolean?", MOREF "?" },
	{ "PowerOnVM_Task", "host:" MOREF "?", MOREF },
	{ "PowerOffVM_Task", "", MOREF },
	{ "ResetVM_Task", "", MOREF },
};

static void put_member(FILE *out, const char *name, const char *type)
{
	const int length = (int)strcspn(type, "?*");

	fprintf(out, "<xsd:element name='%s' type='%s:%.*s' minOccurs='%d' maxOccurs='%s'/>\n", name,
		islower((unsigned char)*type) ? "xsd" : "vim25", length, type, !type[length],
		type[length] == '*' ? "unbounded" : "1");
}

static void put_members(FILE *out, const char *members)
{
	char name[64], type[64];

	for (int used; sscanf(members, " %63[^:]:%63s%n", name, type, &used) == 2; members += used)
		put_member(out, name, type);
}

static void put_type(FILE *out, const struct type *t)
{
	fprintf(out, "<xsd:complexType name='%s'>", t->name);
	if (t->base)
		fprintf(out, "<xsd:complexContent><xsd:extension base='vim25:%s'>", t->base);
	fputs("<xsd:sequence>\n", out);
	put_members(out, t->members);
	fputs("</xsd:sequence>", out);
	if (t->base)
		fputs("</xsd:extension></xsd:complexContent>", out);
	fputs("</xsd:complexType>\n", out);
}

/* Clients reject an undeclared member, so these types are taken from the server's own answer. */
static void put_type_of(FILE *out, json_t *value)
{
	const char *name;
	json_t *member;

	fprintf(out, "<xsd:complexType name='%s'><xsd:sequence>\n", js_string(value, "#type"));
	json_object_foreach(value, name, member)
		if (*name != '#')
			put_member(out, name, js_string(member, "#type") ?: "string");
	fputs("</xsd:sequence></xsd:complexType>\n", out);
}

static void put_elements(FILE *out, const struct operation *op)
{
	static const char end[] = "</xsd:sequence></xsd:complexType></xsd:element>\n";

	fprintf(out, "<xsd:element name='%s'><xsd:complexType><xsd:sequence>\n", op->name);
	put_member(out, "_this", MOREF);
	put_members(out, op->parameters);
	fputs(end, out);
	fprintf(out, "<xsd:element name='%sResponse'><xsd:complexType><xsd:sequence>\n", op->name);
	if (op->result)
		put_member(out, "returnval", op->result);
	fputs(end, out);
}

static void put_schema(struct client *client, FILE *out)
{
	json_auto_t *cache = json_object();
	struct vim_call v = { .client = client, .cache = cache };
	json_auto_t *content = vim_get_content(&v, NULL);

	fputs("<types><xsd:schema targetNamespace='urn:vim25' elementFormDefault='qualified'>\n"
	      "<xsd:complexType name='" MOREF "'><xsd:simpleContent><xsd:extension base='xsd:string'>"
	      "<xsd:attribute name='type' type='xsd:string'/></xsd:extension></xsd:simpleContent></xsd:complexType>\n"
	      "<xsd:simpleType name='VirtualMachinePowerState'><xsd:restriction base='xsd:string'/></xsd:simpleType>\n",
	      out);
	put_type_of(out, content);
	put_type_of(out, vim_arg(content, "about"));
	for (size_t i = 0; i < ARRAY_LEN(types); i++)
		put_type(out, &types[i]);
	for (size_t i = 0; i < ARRAY_LEN(operations); i++)
		put_elements(out, &operations[i]);
	fputs("</xsd:schema></types>\n", out);
}

static void put_operations(FILE *out)
{
	for (size_t i = 0; i < ARRAY_LEN(operations); i++)
		fprintf(out,
			"<message name='%1$sIn'><part name='parameters' element='vim25:%1$s'/></message>\n"
			"<message name='%1$sOut'><part name='parameters' element='vim25:%1$sResponse'/></message>\n",
			operations[i].name);
	fputs("<portType name='VimPortType'>\n", out);
	for (size_t i = 0; i < ARRAY_LEN(operations); i++)
		fprintf(out,
			"<operation name='%1$s'><input message='vim25:%1$sIn'/><output message='vim25:%1$sOut'/>"
			"</operation>\n",
			operations[i].name);
	fputs("</portType>\n<binding name='VimBinding' type='vim25:VimPortType'>\n"
	      "<soap:binding style='document' transport='http://schemas.xmlsoap.org/soap/http'/>\n",
	      out);
	for (size_t i = 0; i < ARRAY_LEN(operations); i++)
		fprintf(out,
			"<operation name='%s'><soap:operation soapAction='urn:vim25/6.5'/><input>"
			"<soap:body use='literal'/></input><output><soap:body use='literal'/></output></operation>\n",
			operations[i].name);
	fputs("</binding>\n", out);
}

/* Clients replace the address with the one that they were given. */
int vim_serve_wsdl(struct request *q)
{
	char *text = NULL;
	size_t size = 0;
	FILE *out = open_memstream(&text, &size);

	if (!out)
		return err_set(&q->client->err, ERR_NOMEM, "WSDL");
	fputs("<?xml version='1.0' encoding='UTF-8'?>\n"
	      "<definitions targetNamespace='urn:vim25' xmlns='http://schemas.xmlsoap.org/wsdl/'\n"
	      " xmlns:vim25='urn:vim25' xmlns:soap='http://schemas.xmlsoap.org/wsdl/soap/'\n"
	      " xmlns:xsd='http://www.w3.org/2001/XMLSchema'>\n",
	      out);
	put_schema(q->client, out);
	put_operations(out);
	fputs("<service name='VimService'><port name='VimPort' binding='vim25:VimBinding'>"
	      "<soap:address location='https://localhost/sdk'/></port></service>\n</definitions>\n",
	      out);
	fclose(out);
	reply(q, 200, "text/xml; charset=utf-8", text, size);
	free(text);
	return 0;
}
